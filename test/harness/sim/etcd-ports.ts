import { openFront, type FrontOptions } from "../../../etcd/index.js";
import type { Services } from "../../../etcd/rpc.js";
import type { listen } from "../../../etcd/wire/index.js";

type PortOptions = Parameters<typeof listen>[0];

/**
 * Returns the settings that give a simulated node an etcd port without sockets. `onOpen` gets the port's services and
 * options.
 */
export function socketlessEtcd(onOpen: (services: Services, options: PortOptions) => void) {
  const openEtcdFront = (options: FrontOptions) =>
    openFront(options, async (portOptions) => {
      const { services, host, port } = portOptions;
      onOpen(services, portOptions);
      return { address: { host, port }, connections: 1, endStreams: () => {}, close: async () => {} };
    });
  return { etcdPort: 2379, openEtcdFront };
}
