// A client of the judged programs' own HTTP APIs.
import { DEADLINE_MS } from "./children.js";

/** Sends a request to a port on loopback, and resolves to the response's body. Throws unless the status is 2xx. */
export async function fetchText(port: number, path: string, request: RequestInit = {}): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, {
    ...request,
    redirect: "manual",
    signal: AbortSignal.timeout(DEADLINE_MS),
  });
  const body = await response.text();
  if (!response.ok) throw new Error(`${request.method ?? "GET"} ${path}: ${response.status} ${body}`);
  return body;
}
