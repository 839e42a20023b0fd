// @module-tag quick

import { expect, test } from "vitest";

import { cgroupMemoryBytes } from "../../runtime/memory/cgroups.js";

const LIMIT = 512 << 20;
const V1_UNLIMITED = "9223372036854771712";
const V2 = "0::/a.slice/b.slice/kv.service";
const V1 = "5:cpu,cpuacct:/other\n4:memory:/a/b\n0::/other";

/** `files` are below /sys/fs/cgroup. */
function limitOf(membership: string, files: Record<string, string | number>): number {
  const texts = new Map(Object.entries(files).map(([path, text]) => [`/sys/fs/cgroup/${path}`, `${text}\n`]));
  texts.set("/proc/self/cgroup", `${membership}\n`);
  return cgroupMemoryBytes((path) => texts.get(path) ?? "");
}

test.each([
  ["memory.max", V2, "max", ["", "a.slice/", "a.slice/b.slice/", "a.slice/b.slice/kv.service/"]],
  ["memory.high", V2, "max", ["", "a.slice/", "a.slice/b.slice/", "a.slice/b.slice/kv.service/"]],
  ["memory.limit_in_bytes", V1, V1_UNLIMITED, ["memory/", "memory/a/", "memory/a/b/"]],
])("the lowest %s counts, at any level", (file, membership, unlimited, levels) => {
  const everywhere = (value: string | number) => Object.fromEntries(levels.map((level) => [level + file, value]));
  expect(limitOf(membership, everywhere(unlimited))).toBe(Infinity);
  for (const level of levels) {
    for (const others of [unlimited, 2 * LIMIT]) {
      expect(limitOf(membership, { ...everywhere(others), [level + file]: LIMIT }), level).toBe(LIMIT);
    }
  }
});

test.each([
  ["a v2 container", "0::/", { "memory.max": LIMIT }, LIMIT],
  ["a v1 container", "4:memory:/docker/1f", { "memory/memory.limit_in_bytes": LIMIT }, LIMIT],
  [
    "a v1 container below a limit that it cannot see",
    "4:memory:/kubepods/pod/1f",
    { "memory/memory.limit_in_bytes": V1_UNLIMITED, "memory/memory.stat": `rss 1\nhierarchical_memory_limit ${LIMIT}` },
    LIMIT,
  ],
  ["v1 controllers that share a mount", "4:cpu,memory,pids:/a", { "memory/a/memory.limit_in_bytes": LIMIT }, LIMIT],
  ["a name with a colon", "0::/a:b/c", { "a:b/memory.max": LIMIT }, LIMIT],
  ["a limit on a sibling", V2, { "a.slice/c.slice/memory.max": LIMIT }, Infinity],
  ["a process outside its namespace", "0::/../b", { "memory.max": LIMIT }, Infinity],
  ["a system without cgroups", "", {}, Infinity],
])("%s", (_, membership, files, bytes) => {
  expect(limitOf(membership, files)).toBe(bytes);
});
