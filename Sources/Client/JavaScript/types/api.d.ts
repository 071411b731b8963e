// SPDX-License-Identifier: Apache-2.0
// Lets the modules name the public types as `Api.X`, so that tsc checks them against those.
export * from './index.js';
export as namespace Api;
