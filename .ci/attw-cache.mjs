// Usage: node --import ./.ci/attw-cache.mjs ATTW ARGUMENT...
// attw scans all files of the package whenever it looks for a directory, which takes half of its time. This memoizes
// the answers.
import { Package } from "@arethetypeswrong/core";

const { directoryExists } = Package.prototype;
const answersByPackage = new WeakMap();

Package.prototype.directoryExists = function (path) {
  if (!answersByPackage.has(this)) answersByPackage.set(this, new Map());
  const answers = answersByPackage.get(this);
  if (!answers.has(path)) answers.set(path, directoryExists.call(this, path));
  return answers.get(path);
};
