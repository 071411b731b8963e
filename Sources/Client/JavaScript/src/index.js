// SPDX-License-Identifier: Apache-2.0
export { OutcomeUnknown, QueueFull, Refused, Unreachable } from './errors.js';
export { Site, version } from './site.js';
