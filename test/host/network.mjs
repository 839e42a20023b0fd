// A private network: a bridge, a network namespace for each node, dnsmasq as the name server, and nftables to drop
// packets.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";

export const ROOT = "/run";
const SUBNET = "10.77.0";
/** The address of the clients and of the name server. */
const BRIDGE = `${SUBNET}.1`;
/**
 * dnsmasq forwards each name that it does not know to this address, which never answers. So such a name fails slowly.
 */
const SILENT = `${SUBNET}.254`;

export const sh = (script) => execFileSync("sh", ["-ec", script], { encoding: "utf8" });
export const nameOf = (id) => `node${id}.kvraft.example`;

const FILTER = `add table inet faults
  add chain inet faults input { type filter hook input priority 0; }
  add chain inet faults output { type filter hook output priority 0; }`;

export class Network {
  #addresses = new Map();
  #withdrawn = new Set();
  #nameServer;

  constructor(ids) {
    assert.equal(process.pid, 1, "this changes mounts and links, so start it only through test/host/run");
    // On many systems, resolv.conf is a link into the directory that the tmpfs hides.
    const resolvConf = sh("readlink -f /etc/resolv.conf").trim();
    sh(`mount -t tmpfs kvraft ${ROOT}
      mount -t tmpfs kvraft /dev/shm
      [ -e ${resolvConf} ] || install -D /dev/null ${resolvConf}
      printf 'nameserver ${BRIDGE}\\noptions timeout:5 attempts:2 no-aaaa\\n' >${ROOT}/resolv.conf
      mount --bind ${ROOT}/resolv.conf ${resolvConf}
      ip link set lo up
      ip link add name bridge0 type bridge
      ip address add ${BRIDGE}/24 dev bridge0
      ip link set bridge0 up
      nft '${FILTER}'`);
    for (const id of ids) this.#addMachine(id);
    const options = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces".split(" ");
    const addresses = [`--listen-address=${BRIDGE}`, `--server=${SILENT}`, `--addn-hosts=${ROOT}/hosts`];
    this.#nameServer = spawn("dnsmasq", [...options, ...addresses], { stdio: "ignore" });
    assert.equal(sh("ip route show default"), "");
  }

  #addMachine(id) {
    sh(`ip netns add node${id}
      ip link add name port${id} type veth peer name eth0 netns node${id}
      ip link set port${id} master bridge0 up
      ip -n node${id} link set lo up
      ip -n node${id} link set eth0 up
      ip netns exec node${id} nft '${FILTER}'`);
    this.changeAddress(id);
  }

  addressOf(id) {
    return this.#addresses.get(id);
  }

  /** Gives a machine the other one of its two addresses, and tells the name server. */
  changeAddress(id) {
    const address = [`${SUBNET}.1${id}`, `${SUBNET}.2${id}`].find((each) => each !== this.addressOf(id));
    sh(`ip -n node${id} address flush dev eth0; ip -n node${id} address add ${address}/24 dev eth0`);
    this.#addresses.set(id, address);
    this.#publish();
  }

  withdrawName(id) {
    this.#withdrawn.add(id);
    this.#publish();
  }

  silenceNameServer() {
    sh("nft add rule inet faults input udp dport 53 drop");
  }

  /** Drops the packets between a node and the others. It stays reachable for the clients, which must not believe it. */
  isolate(id) {
    sh(`ip netns exec node${id} nft 'add rule inet faults input ip saddr != ${BRIDGE} drop
      add rule inet faults output ip daddr != ${BRIDGE} drop'`);
  }

  rejoin(id) {
    sh(`ip netns exec node${id} nft flush table inet faults`);
  }

  repairNames() {
    sh("nft flush table inet faults");
    this.#withdrawn.clear();
    this.#publish();
  }

  #publish() {
    const known = [...this.#addresses].filter(([id]) => !this.#withdrawn.has(id));
    writeFileSync(`${ROOT}/hosts`, known.map(([id, address]) => `${address} ${nameOf(id)}\n`).join(""));
    this.#nameServer?.kill("SIGHUP");
  }
}
