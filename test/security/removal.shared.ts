import { setUser } from "../../server/users/users.js";

/** Returns the command that adds a user without a secret or rights. */
export const userNamed = (name: string) => setUser({ name, role: "client", read: [], write: [], verifier: null });
