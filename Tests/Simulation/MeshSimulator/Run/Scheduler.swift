// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The source of all time and randomness in a run.
///
/// All components draw from one generator, so adding or reordering a draw changes what every seed
/// does afterwards.
final class Scheduler {
    /// The monotonic clock, which all machines share.
    let clock = MonotonicClock()
    var random: SeededGenerator
    private var events = EventQueue()
    private var wallClocks: [WallClock] = []

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    // MARK: Time

    var now: Instant { clock.now }

    /// Makes a clock that advances with virtual time.
    func makeWallClock(at milliseconds: Int64) -> WallClock {
        let clock = WallClock(at: milliseconds)
        wallClocks.append(clock)
        return clock
    }

    func schedule(after delay: Duration, _ event: @escaping () -> Void) {
        schedule(at: now.advanced(by: delay), event)
    }

    func schedule(at time: Instant, _ event: @escaping () -> Void) {
        events.add(at: max(time, now), event)
    }

    /// Runs the events that are due by `end`. Time stops as soon as `mayContinue` is false.
    func run(until end: Instant, while mayContinue: () -> Bool) {
        while mayContinue() {
            guard let event = events.next(by: end) else { return advance(to: end) }
            advance(to: event.at)
            event.action()
        }
    }

    func cancelAll() { events = EventQueue() }

    private func advance(to time: Instant) {
        guard time > now else { return }
        let milliseconds: Int64 = time.nanoseconds / 1_000_000 - now.nanoseconds / 1_000_000
        clock.advance(to: time)
        guard milliseconds > 0 else { return }
        for clock in wallClocks { clock.advance(by: .milliseconds(milliseconds)) }
    }

    // MARK: Randomness

    func draw() -> UInt64 { random.next() }

    func draw(below bound: Int) -> Int { Int(draw() % UInt64(bound)) }

    func draw(in range: ClosedRange<Int>) -> Int { range.lowerBound + draw(below: range.count) }

    func pick<Element>(_ choices: [Element]) -> Element { choices[draw(below: choices.count)] }

    /// Returns true with the given probability. Zero consumes no random number.
    func flip(_ probability: Double) -> Bool {
        probability > 0 && Double(draw() >> 11) / Double(1 << 53) < probability
    }

    func jittered(_ base: Duration, by fraction: Double) -> Duration {
        random.jittered(base, by: fraction)
    }
}
