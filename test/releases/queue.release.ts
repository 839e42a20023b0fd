test("workers of both releases are killed in a deploy and a rollback, and each task commits once", async () => {
  const dataDir = scratch();
  await using kv = await current.library.openStore({ dataDir, shared: true });
  await using oldKv = await latest.library.openStore({ dataDir, shared: true });
  const queue = current.load("kvraft/queue").openQueue(kv, "mail");
  const adders = [queue, latest.load("kvraft/queue").openQueue(oldKv, "mail")];
  const start = async (build: Build): Promise<Child> => {
    const child = new Child(process.execPath, [join(ROOT, "test/releases/programs/worker.mjs"), dataDir], {
      cwd: build.directory,
    });
    onTestFinished(() => child.kill());
    await until(WAIT_MS, "the worker has started", () => child.stdout.includes("ready"));
    return child;
  };

  const TASKS = 200;
  const steps = [current, current, latest, latest];
  const workers = [await start(latest), await start(latest)];
  await until(WAIT_MS, "the workers have registered", async () => (await queue.status(LIMIT)).workers.length === 2);
  await expect(queue.pause(LIMIT)).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });
  for (const [step, build] of steps.entries()) {
    const numbers = Array.from({ length: TASKS }, (_, i) => step * TASKS + i);
    await Promise.all(numbers.map((n) => adders[n % 2].add(n, { ...LIMIT, ...(n % 3 === 0 && { id: `id-${n}` }) })));
    await until(
      WAIT_MS,
      "the step's tasks run",
      async () => (await kv.list("mail/done/", LIMIT)).entries.length > step * TASKS + 20,
    );
    await workers.shift()!.kill();
    workers.push(await start(build));
  }

  await until(2 * WAIT_MS, "all tasks are done", async () =>
    Object.values(await queue.counts(LIMIT)).every((count) => count === 0),
  );
  const { entries } = await kv.list("mail/done/", LIMIT);
  expect([entries.length, new Set(entries.map(({ value }) => value))]).toEqual([steps.length * TASKS, new Set(["1"])]);
  for (const adder of adders) {
    expect([await adder.add(0, { id: "id-0" }), await adder.add(3, { id: "id-3" })]).toEqual([false, false]);
  }
});
