// SPDX-License-Identifier: Apache-2.0

/** A named statement may run for 5 s, and a server takes as long to report a hung disk. */
const workMillisecondsMax = 6000;
/** An upload has stalled if it is slower than this many bytes per millisecond. */
const stalledUploadRate = 4;
/** A probe is assumed to wait behind uploads that drain at this many bytes per millisecond. */
const bufferedUploadRate = 32;

/**
 * Decides whether one server is slow or gone. It has no clock and does no I/O.
 * Internals/Clients.md in the manual states the rule.
 */
export class Liveness {
  #patience;
  #heardAt = -Infinity;
  #probedAt = -Infinity;
  #uploadBytes = 0;
  /**
   * The open requests, oldest first.
   * @type {Set<Progress>}
   */
  #requests = new Set();

  /** @param {number} patience */
  constructor(patience) { this.#patience = patience; }

  /** How long a probe may take. `fetch` hides the progress of the uploads that delay it. */
  get probeTimeout() {
    const buffered = Math.min(this.#uploadBytes / bufferedUploadRate, 5 * this.#patience);
    return 0.75 * this.#patience + buffered;
  }

  /** @param {number} bytes the size of the request's body @returns {Progress} */
  open(bytes) {
    const request = { bytes, sharedBytes: 0, advancedAt: -Infinity, suspectedAt: -Infinity };
    this.#requests.add(request);
    this.#uploadBytes += bytes;
    return request;
  }

  /** @param {Progress} request */
  close(request) { if (this.#requests.delete(request)) this.#uploadBytes -= request.bytes; }

  /** @param {number} now */
  heard(now) { this.#heardAt = now; }

  /**
   * Later requests advance too, because a browser may be holding them until this one ends.
   * @param {Progress} request
   * @param {number} now
   */
  advanced(request, now) {
    let isBehind = false;
    for (const other of this.#requests) {
      isBehind ||= other === request;
      if (isBehind) other.advancedAt = now;
    }
  }

  /**
   * Says why to give up a wait, or else whether to probe and when to check again.
   * @param {Progress} request
   * @param {{since: number, delay: number}} wait `delay` is the silence that the server may intend
   * @param {number} now
   * @returns {{failure: string} | {probes: boolean, pause: number}}
   */
  check(request, { since, delay }, now) {
    const step = this.#patience / 4;
    request.sharedBytes = Math.max(request.sharedBytes, this.#uploadBytes);
    const limit =
      this.#patience + delay + workMillisecondsMax + request.sharedBytes / stalledUploadRate;
    if (now >= Math.max(since, request.advancedAt) + limit) return { failure: 'makes no progress' };

    const silentSince = Math.max(since, this.#heardAt);
    const untilProbe = silentSince + Math.min(delay, this.#patience) + step - now;
    if (untilProbe > 0) return { probes: false, pause: untilProbe };
    // The probe gets its full time, even if this check comes late on a busy or sleeping device.
    if (request.suspectedAt <= silentSince) request.suspectedAt = now;
    const remaining = request.suspectedAt + this.probeTimeout - now;
    if (remaining <= 0) return { failure: 'does not respond' };
    // All requests share the probes, and a second probe makes up for a lost one.
    const probes = this.#probedAt <= this.#heardAt || now >= this.#probedAt + this.probeTimeout / 2;
    if (probes) this.#probedAt = now;
    return { probes, pause: Math.min(step, remaining) };
  }
}
