/** The name of the RPC service that a server offers and a clerk calls. */
export const KV_SERVICE = "KVServer";
