import { test } from "vitest";

import { kubernetesStory } from "./kubernetes.js";
import { checkScheduling } from "./scheduling.js";

kubernetesStory({
  engine: "raft",
  watchCache: true,
  addTests: (api) => test("lets kube-scheduler spread the StatefulSet's pods", () => checkScheduling(api)),
});
