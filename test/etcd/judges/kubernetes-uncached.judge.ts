import { kubernetesStory } from "./kubernetes.js";

// Without the watch cache, every list and watch goes to the store.
kubernetesStory({ engine: "paxos", watchCache: false });
