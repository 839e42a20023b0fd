import { openFront, type FrontOptions } from "../../../etcd/index.js";
import type { Services } from "../../../etcd/rpc.js";

/** Returns the settings that give a simulated node an etcd port without sockets. `onOpen` gets the port's services. */
export function socketlessEtcd(onOpen: (services: Services) => void) {
  const openEtcdFront = (options: FrontOptions) =>
    openFront(options, async ({ services, host, port }) => {
      onOpen(services);
      return { address: { host, port }, connections: 1, endStreams: () => {}, close: async () => {} };
    });
  return { etcdPort: 2379, openEtcdFront };
}
