// A client of etcd's JSON gateway that can present a certificate, which `fetch` cannot.
import { request as httpRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import { text } from "node:stream/consumers";

import type { TransportTls } from "../../../transport/index.js";

/** A caller's certificate and token. An open cluster needs neither. */
export interface Identity {
  /** A caller with a password has only `ca`. */
  readonly tls?: Partial<TransportTls>;
  readonly token?: string;
}

const REQUEST_MS = 30_000;

/** Sends a request on a connection of its own, and resolves to the response, which may be a stream. */
export function post(
  url: string,
  path: string,
  request: object,
  { tls, token }: Identity,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const options = { method: "POST", headers: token ? { authorization: token } : {}, agent: false, signal, ...tls };
  return new Promise((resolve, reject) => {
    const send = url.startsWith("https:") ? httpsRequest : httpRequest;
    send(`${url}/v3/${path}`, options, resolve).on("error", reject).end(JSON.stringify(request));
  });
}

/** Calls a method, such as `kv/range`. Throws unless the status is 200. */
export async function gateway<T>(url: string, path: string, request: object = {}, identity: Identity = {}): Promise<T> {
  const response = await post(url, path, request, identity, AbortSignal.timeout(REQUEST_MS));
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`${url}/v3/${path}: ${response.statusCode} ${body}`);
  return JSON.parse(body) as T;
}
