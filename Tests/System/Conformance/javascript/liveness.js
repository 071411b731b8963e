// SPDX-License-Identifier: Apache-2.0
// Plays a case of test_liveness.py in virtual time, and prints when the client leaves the server.
/* global console, process */
import { Liveness } from '../../../../Sources/Client/JavaScript/src/liveness.js';

const { delay, upload, alive, asleep, earlier } = JSON.parse(process.argv[2]);
const liveness = new Liveness(2000);
const other = liveness.open(upload);
const request = liveness.open(0);
let now = asleep * 1000;
for (;;) {
  if (now < earlier * 1000) liveness.advanced(other, now);
  const verdict = liveness.check(request, { since: 0, delay: delay * 1000 }, now);
  if (verdict.failure) break;
  if (verdict.probes && now < alive * 1000) liveness.heard(now);
  now += verdict.pause;
}
console.log(now / 1000);
