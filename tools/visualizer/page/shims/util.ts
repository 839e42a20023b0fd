// Stands in for node:util in the visualizer's page, which runs the simulator in a browser.

export const types = { isPromise: (value: unknown): boolean => value instanceof Promise };
