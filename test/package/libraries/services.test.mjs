import * as testing from "kvraft/testing";

import { test } from "node:test";

import register from "./services.cjs";

register(test, testing);
