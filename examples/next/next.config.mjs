// kvraft needs no setting. These only keep `next dev` from writing an AGENTS.md, and from looking for upgrades.
export default { agentRules: false, experimental: { agentUpgrade: false } };
