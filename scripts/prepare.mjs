// npm's `postprepare` script. To install a package from a git URL, npm clones it, runs `npm install` in the clone and
// packs the result without running `prepack`, so that `npm install` must build the package. A script named `prepare`
// would do that too, but npm asks everyone who installs the package to approve it.
//
// npm also runs this script for `npm ci`, which needs no build: the other scripts and the `kvraft` command compile what
// they need.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";

// `npm install --omit=dev` leaves the compiler out.
const hasCompiler = existsSync("node_modules/typescript");
// npm sets this variable only in its temporary clone. A user's own clone gets only `build`, because `prepack` also
// removes the manual's links to source files.
const script = "_PACOTE_NO_PREPARE_" in process.env ? "prepack" : "build";
if (process.env.npm_command === "install" && hasCompiler) execSync(`npm run --silent ${script}`, { stdio: "inherit" });
