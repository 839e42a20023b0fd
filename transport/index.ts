export { connectTo, type ConnectOptions, type EndState, type NodeEnd, type TcpEnd } from "./end.js";
export { DisconnectedError, ListenError, RefusedError, UnsafeBindError, type RefusalReason } from "./errors.js";
export { ADDRESS_MARK } from "./forwarder.js";
export { clientNamesOf, clientOf, DEFAULT_USER, verifiersOf, type User, type Users } from "./auth-policy.js";
export { certificatesIn, chainOf, leadsTo, oneLine, type Chain } from "./authorities.js";
export { namesAnyNode, namesNode } from "./certificates.js";
export {
  isSignedStatement,
  parseUserSecret,
  randomUserSecret,
  signStatement,
  verifierOf,
  type Secret,
} from "./credentials.js";
export { MIN_PROTOCOL_VERSION, type Role } from "./handshake.js";
export {
  ANY_INSTANCE,
  calledIdentityIn,
  identityRefusal,
  isIdentityRefusal,
  isNamedRestore,
  NAMED_RESTORE,
  type InstanceId,
} from "./instance.js";
export { memoryFor, transportLimits, resolveLimits, type TransportLimits } from "./limits.js";
export { ConnectionBudget, type ConnectionLimits } from "./connection-budget.js";
export { HandshakeLimiter } from "./handshake-limiter.js";
export { listenOn } from "./listening.js";
export { silentLogger, isAuditLine, RateLimitedLogger, type Logger } from "./logger.js";
export { COVERED_BYTES, holderOf, Memory, Reservation } from "./memory.js";
export { Keyring, type Keys, type TransportTls } from "./keyring.js";
export { deriveKey, Passwords, UserPasswords } from "./passwords.js";
export { isLookingUp } from "./resolver.js";
export type { SigningKeys } from "./signing-keys.js";
export { listen, type ConnectionInfo, type ListenOptions, type TransportServer } from "./server.js";
export { checkName } from "./settings.js";
export { certificateRefusal, handshakeFailure, serverTls, type HandshakeFailure } from "./tls.js";
export { addressText, clip, quote } from "./text.js";
export { reportTo, singleFlight, type SingleFlight } from "./task-errors.js";
