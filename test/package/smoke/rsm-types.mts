// The types of `rsm`, with and without those of a query.
import type { GroupClient, KvClient, KvNode } from "kvraft/server";
import type { Client } from "kvraft/service";

declare const node: KvNode;
declare const client: KvClient;
declare const withoutQueries: GroupClient<number, string>;

export const annotated: GroupClient<number, string> = node.rsm<number, string>("sum");
export const inferred: Client<number, string> = node.rsm("sum");
// eslint-disable-next-line typescript/no-unnecessary-type-assertion -- older programs needed it
export const castQuery: Promise<unknown> = node.rsm("sum").query("total" as never);
export const reassigned = [node.rsm<number, string>("sum")].concat(withoutQueries);

export const partOfClient: Pick<KvClient, "clerk" | "close"> = { clerk: client.clerk, close: async () => {} };

export const untyped: Promise<unknown>[] = [node.rsm("sum").query("total"), client.rsm("sum").query("total")];
const typed = client.rsm<number, string, "total", number>("sum", { gate: { minRules: (n: number) => n } });
export const answer: Promise<number> = typed.query("total");
// @ts-expect-error -- The command is a number.
export const wrongCommand = typed.submit("1");
