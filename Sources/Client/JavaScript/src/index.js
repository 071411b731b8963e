// SPDX-License-Identifier: Apache-2.0
export { OutcomeUnknown, QueueFull, Refused, Unavailable, Unreachable } from './errors.js';
export { Site, version } from './site.js';
