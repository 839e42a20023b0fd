import { kubernetesStory } from "./kubernetes.js";

kubernetesStory({ engine: "raft", watchCache: true });
