// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Assigns each fault and operation of a `YearsSimulation` to a random day.
///
/// No two fall on one day, and none falls within a WAN outage or while a clock is wrong. They do
/// overlap with the absence of a server and with the time in which there are two central servers.
struct FaultCalendar {
    enum Event: Equatable {
        /// A server takes writes while it is unplugged, and is then switched off.
        case depart
        case comeBack
        case cutWAN, healWAN
        /// The disks of all servers are copied, for the restore with the same number.
        case takeImages(Int)
        case restoreImage(Int, atCentre: Bool)
        case breakClock(atCentre: Bool, isAhead: Bool)
        case fixClock
        case dropNamespace
        case eraseOrder, eraseCustomer
        case addCentre
        /// The first central server is revoked. It keeps running until `retireCentre`.
        case revokeCentre, retireCentre

        var fault: YearsSimulation.Fault {
            switch self {
            case .depart, .comeBack: .absence
            case .cutWAN, .healWAN: .outage
            case .takeImages, .restoreImage: .image
            case .breakClock, .fixClock: .clock
            case .dropNamespace: .drop
            case .eraseOrder, .eraseCustomer: .erasure
            case .addCentre, .revokeCentre, .retireCentre: .revocation
            }
        }
    }

    private static let attemptsMax = 10_000

    private(set) var events: [Int: Event] = [:]
    private var busy: Set<Int> = []
    private var random: SeededGenerator
    private let days: Range<Int>

    init(_ options: YearsSimulation.Options, seed: UInt64) throws {
        let period = options.retentionDays
        random = SeededGenerator(seed: seed)
        days = period / 2..<options.days - period
        let longGap = min(365, options.days / 3)
        try schedule([(0, .cutWAN), (period + 2 + draw(period / 2), .healWAN)], isExclusive: true)
        try schedule([(0, .depart), (longGap, .comeBack)])
        let overlap = 1 + draw(longGap)
        try schedule([(0, .addCentre), (overlap, .revokeCentre), (overlap + 1, .retireCentre)])
        for (number, atCentre) in [false, true, false].enumerated() {
            let age = number == 2 ? 1 + draw(period) : longGap + draw(period)
            try schedule([
                (0, .takeImages(number)), (age, .restoreImage(number, atCentre: atCentre)),
            ])
        }
        for (atCentre, isAhead) in [(true, true), (true, false), (false, true), (false, false)] {
            let event = Event.breakClock(atCentre: atCentre, isAhead: isAhead)
            try schedule([(0, event), (2 + draw(period / 5), .fixClock)], isExclusive: true)
        }
        for event in [Event.dropNamespace, .eraseOrder, .eraseCustomer] {
            try schedule([(0, event)])
        }
        events = events.filter { !options.omitted.contains($0.value.fault) }
    }

    private mutating func draw(_ bound: Int) -> Int { Int(random.next() % UInt64(max(bound, 1))) }

    /// Schedules the steps from a random day on which none collides with another event.
    ///
    /// - Parameter isExclusive: Whether to reserve the days between the steps too.
    private mutating func schedule(
        _ steps: [(offset: Int, event: Event)], isExclusive: Bool = false
    )
        throws
    {
        let length = steps.last?.offset ?? 0
        for _ in 0..<Self.attemptsMax {
            let start = days.lowerBound + draw(days.count - length)
            let taken =
                isExclusive ? Array(start...start + length) : steps.map { start + $0.offset }
            guard busy.isDisjoint(with: taken) else { continue }
            busy.formUnion(taken)
            for (offset, event) in steps { events[start + offset] = event }
            return
        }
        throw RunFailure(reason: "the run is too short for its faults")
    }
}
