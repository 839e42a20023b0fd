export { LinkAt } from "./sweep/plan/shape.js";
