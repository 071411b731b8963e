// SPDX-License-Identifier: Apache-2.0
/* global performance, TextDecoder */
import { Unreachable } from './errors.js';
import { queryString } from './paths.js';
import { backoff, FailureReporter, sleep } from './tasks.js';
import { decodeRecord } from './values.js';
import { hasCode, isTransient } from './verdicts.js';

/** This is well above the largest record, even if all its bytes are escaped. */
const lineLengthMax = 16 * 1024 * 1024;
/** How many milliseconds a feed or a live result that has no stream waits between requests. */
export const pollInterval = 1000;

/** @param {Iterable<string>} namespaces @param {object} parameters @returns {Call} */
export const feedCall = (namespaces, parameters) => ({
  path: `/v1/changes${queryString({ namespace: [...namespaces].join(), ...parameters })}`,
  headers: { Accept: 'application/x-ndjson' },
  isStream: true,
});

/**
 * The lines of one connection, until it ends or fails. The caller reconnects in both cases.
 * @param {Reply} reply
 */
export async function* readLines(reply) {
  const decoder = new TextDecoder();
  try {
    for (let rest = '', chunk; (chunk = await reply.read());) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > lineLengthMax) throw new RangeError('a line of the feed is too long');
      yield* lines;
    }
  } catch (error) {
    throw new Unreachable(error);
  } finally {
    reply.close();
  }
}

/** @param {Reply} reply @returns {AsyncGenerator<Api.FeedEvent>} */
export async function* readEvents(reply) {
  for await (const line of readLines(reply)) {
    const event = line && JSON.parse(line);
    if (event) yield event.checkpoint ? event : decodeRecord(event);
  }
}

/**
 * Follows the feed across servers, resuming from the last checkpoint.
 * @param {Failover} failover
 * @param {string[]} namespaces
 * @param {Api.FeedOptions} options
 */
export async function* followFeed(failover, namespaces, { since, signal, ...filter }) {
  const { closed, timeout, trouble } = failover.settings;
  const reporter = new FailureReporter(trouble);
  const isEnded = () => closed.aborted || signal?.aborted;
  let hasConnected = false;
  let refusedAt = null;
  for (let failures = 0; !isEnded(); await sleep(backoff(failures++), signal)) {
    try {
      await failover.directory.refresh();
      const { hasStreams } = failover.directory;
      const call = feedCall(namespaces, { ...filter, since, follow: hasStreams ? null : false });
      const reply = await failover.round({ ...call, signal });
      [hasConnected, refusedAt] = [true, null];
      for await (const event of readEvents(reply)) {
        if (isEnded()) return;
        if ('checkpoint' in event) {
          [since, failures] = [event.checkpoint, 0];
          reporter.recovered();
          failover.directory.refresh();
        }
        yield event;
      }
      if (!hasStreams) await sleep(pollInterval, signal);
    } catch (error) {
      if (isEnded()) return;
      if (!isTransient(error)) {
        // The other servers may still be receiving what the previous one had.
        const mayCatchUp = hasConnected || hasCode(error, 'cursor_gone');
        refusedAt ??= performance.now();
        if (!mayCatchUp || performance.now() - refusedAt >= timeout) throw error;
      }
      if (failures > 0) reporter.failed(error);
    }
  }
}
