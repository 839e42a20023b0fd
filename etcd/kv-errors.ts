import { etcdError, EtcdError } from "./errors.js";

/** Whether an error is the one of etcd's own errors that has this name. */
export function isEtcdError(error: unknown, name: Parameters<typeof etcdError>[0]): boolean {
  return error instanceof EtcdError && error.message === etcdError(name).message;
}
