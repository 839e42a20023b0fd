// Lets the rule tests talk to the shipped Raft. They use the field names of Figures 2 and 13, and raft/ sends tuples.
//
// The adapter only translates, with the shipped codec. It has no state and decides nothing. Fields that the
// paper lacks, such as `seq`, pass through like those that a student has added.

import { type ClientEnd, makeService, type Service } from "../../../labrpc/internal.js";
import { EntryType, makeEntry, type Reply, type Request, WIRE } from "../../../raft/core/messages.js";
import { decode, encode } from "../../../runtime/index.js";
import type { Entry, Fields, Rpc } from "../../../tools/labs/rules/messages.js";
import { RPCS } from "../../../tools/labs/rules/names.js";
import { DEFAULT_RAFT } from "../../../tools/labs/shipped/log.js";
import { PAPER_RAFT } from "../../../tools/labs/shipped/paper-raft.js";
import type { Subject } from "../../../tools/labs/subject.js";
import type { LabTest } from "../../../tools/labs/test.js";

/** Returns `subject`, behind the adapter if the test needs that. Other tests see and count the real bytes. */
export function adaptedFor(test: LabTest, subject: Subject): Subject {
  const isShippedRaft = [PAPER_RAFT, DEFAULT_RAFT].some(({ make }) => make === subject.make);
  return isShippedRaft && test.isRule === true ? withNamedFields(subject) : subject;
}

function withNamedFields(subject: Subject): Subject {
  return {
    ...subject,
    paperNames: { candidateId: "candidate", leaderId: "leader", voteGranted: "granted" },
    make(options) {
      const raft = subject.make({ ...options, peers: options.peers.map(adaptPeer) });
      return {
        service: adaptService(raft.service),
        applyCh: raft.applyCh,
        start: (command) => raft.start(command),
        getState: () => raft.getState(),
        snapshot: (index, snapshot) => raft.snapshot(index, snapshot),
        kill: () => raft.kill(),
      };
    },
  };
}

/** Translates the server's calls. Its Heartbeat method becomes the paper's empty AppendEntries. */
function adaptPeer(peer: ClientEnd): ClientEnd {
  return {
    async call<Tuple>(method: string, tuple: unknown): Promise<Tuple | null> {
      const [service, name] = method.split(".") as [string, string];
      const type = WIRE.methods.get(name);
      const rpc = RPCS.find((each) => WIRE.methods.get(each) === type);
      if (type === undefined || rpc === undefined) return peer.call(method, tuple);
      const reply = await peer.call<Fields>(`${service}.${rpc}`, fieldsOf(WIRE.decodeRequest(type, tuple)));
      return reply && (WIRE.encode({ ...reply, type: `${type}Reply` } as Reply) as Tuple);
    },
  };
}

/** Translates the calls that the server receives. */
function adaptService({ name, handlers }: Service): Service {
  const handlerOf = (rpc: Rpc) => (fields: Fields) => {
    const request = requestOf(rpc, fields);
    const tuple = handlers.get(WIRE.methodOf(request))!(WIRE.encode(request));
    const translate = (reply: unknown): Fields => fieldsOf(WIRE.decodeReply(request.type, reply));
    // An immediate reply must stay immediate, because the tests of 2C copy the persister when the reply leaves.
    return tuple instanceof Promise ? tuple.then(translate) : translate(tuple);
  };
  return makeService(name, Object.fromEntries([...handlers, ...RPCS.map((rpc) => [rpc, handlerOf(rpc)])]));
}

function fieldsOf(message: Request | Reply): Fields {
  const { type: _, ...fields } = message;
  if (message.type !== "appendEntries") return fields;
  return { ...fields, entries: message.entries.map(({ term, data }) => ({ term, command: decode(data) })) };
}

function requestOf(rpc: Rpc, fields: Fields): Request {
  const entries = (fields["entries"] as Entry[] | undefined)?.map(({ term, command }) =>
    makeEntry(term, EntryType.command, encode(command)),
  );
  return { ...fields, type: WIRE.methods.get(rpc), ...(entries && { entries }) } as Request;
}
