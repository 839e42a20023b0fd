export const QUICK_FILES = ["test/2*.test.ts"];
