// Finds what is wrong with a cluster for `kvraft status`, and formats those findings above and below the table of nodes
// (status-table.ts).

import type { Clock } from "../../../runtime/index.js";
import { visibleLine } from "../../../runtime/index.js";
import { diagnose, type Diagnosis } from "../../../server/health/diagnosis.js";
import type { Finding } from "../../../server/health/findings.js";
import { GroupClients } from "../../../server/health/group-clients.js";
import type { Health } from "../../../server/health/health.js";
import { checkReadiness } from "../../../server/health/readiness.js";
import { SHARD_GROUP_COLUMNS } from "../../../server/health/figures.js";
import type { Sample } from "../../../server/protocol/status.js";
import type { ClientContext, Completer } from "../options.js";
import { table } from "../table.js";

/** Diagnoses the cluster of a command's client. Close it, because it keeps connections to the shard groups. */
export class Diagnoser {
  readonly #context: Omit<ClientContext, "slowLimits" | keyof Completer>;
  readonly #clock: Clock;
  /** The clients of the other clusters (shard groups) of a sharded store. */
  readonly #others: GroupClients;

  constructor(context: Omit<ClientContext, "slowLimits" | keyof Completer>, clock: Clock) {
    this.#context = context;
    this.#clock = clock;
    this.#others = new GroupClients((group) => context.client.shards.connectTo(group), clock);
  }

  /** `catchUpMs` is the time that a node of a shard group gets to become ready. */
  diagnose(health: Health, timeoutMs = this.#context.limits.timeoutMs, catchUpMs?: number): Promise<Diagnosis> {
    const { client, group } = this.#context;
    return diagnose(
      health,
      {
        mapOf: () => client.shards.controller().state({ timeoutMs }),
        healthOf: (other) => checkReadiness(() => this.#others.samplesOf(other, timeoutMs), this.#clock, catchUpMs),
      },
      [group],
    );
  }

  close(): Promise<void> {
    return this.#others.close();
  }
}

export function linesOf({ text, advice }: Finding): string[] {
  const lines = advice === undefined ? [text] : [text, `  what to do: ${advice}`];
  // A finding may quote what a state machine has thrown.
  return lines.map(visibleLine);
}

/** Returns what is wrong and what to do, followed by an empty line, or nothing if all is well. */
export function troubleLines({ findings }: Diagnosis): string[] {
  const lines = findings.filter(({ severity }) => severity !== "note").flatMap(linesOf);
  return lines.length === 0 ? [] : [...lines, ""];
}

/** Returns the lines below the table of nodes: the shard groups, the notes and the verdict. */
export function closingLines({ findings, shardGroups, verdict }: Diagnosis): string[] {
  const rows = shardGroups.map((group) => SHARD_GROUP_COLUMNS.map(([, cell]) => cell(group)));
  const headings = SHARD_GROUP_COLUMNS.map(([heading]) => heading);
  return [
    ...(rows.length === 0 ? [] : ["", table([headings, ...rows]), ""]),
    ...findings.filter(({ severity }) => severity === "note").flatMap(linesOf),
    ...(verdict === null ? [] : [`health: ${visibleLine(verdict)}`]),
  ];
}

/** The JSON of the command is a list of nodes, so each one carries its own findings and those of the whole cluster. */
export function withFindings(samples: readonly Sample[], { findings }: Diagnosis): object[] {
  return samples.map((sample) => ({
    ...sample,
    findings: findings.filter(({ node = sample.id }) => node === sample.id),
  }));
}
