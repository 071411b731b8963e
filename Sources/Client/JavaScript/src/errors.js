// SPDX-License-Identifier: Apache-2.0

/** @implements {Api.Refused} */
export class Refused extends Error {
  name = 'Refused';
  isUnanimous = false;

  /** @param {Api.Problem} problem @param {number} status */
  constructor(problem, status) {
    super(problem.detail ?? `HTTP ${status}`);
    this.code = problem.code ?? null;
    this.status = status;
    this.problem = problem;
  }
}

export class Unreachable extends Error {
  name = 'Unreachable';

  /** @param {any} [cause] */
  constructor(cause) {
    // Node wraps the reason, such as an untrusted certificate, in "fetch failed".
    const reason = cause?.cause?.message || cause?.message;
    super(`no server of the site answers${reason ? `: ${reason}` : ''}`, { cause });
  }
}

/** @implements {Api.OutcomeUnknown} */
export class OutcomeUnknown extends Error {
  name = 'OutcomeUnknown';
  code = 'outcome_unknown';

  /** @param {Error} cause @param {string} key @param {() => Promise<Api.Written>} retry */
  constructor(cause, key, retry) {
    super(`the write may have taken effect; retry it with its key (${cause.message})`, { cause });
    this.idempotencyKey = key;
    this.retry = retry;
  }
}

export class QueueFull extends Error {
  name = 'QueueFull';

  /** @param {string} limit a number with its unit */
  constructor(limit) {
    super(`the queue would exceed its limit of ${limit}, which includes refused writes`);
  }
}
