// SPDX-License-Identifier: Apache-2.0
export { LeaseLost, OutcomeUnknown, QueueFull } from './errors.js';
export { Refused, Unavailable, Unreachable } from './errors.js';
export { Site, version } from './site.js';
export { randomID } from './writes.js';
