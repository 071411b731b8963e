// SPDX-License-Identifier: Apache-2.0

internal import MeshLink

/// How often a link carries its routine traffic: pings, anti-entropy rounds and health reports.
enum LinkPace {
    case active
    /// A link between sites has carried only routine traffic for `idleDelay`. That traffic becomes
    /// as rare as the timeouts allow, and the timeouts stay the same.
    case idle
    /// One end pays for traffic, and accepts longer timeouts in return for even less of it.
    case metered

    static let idleDelay: Duration = .seconds(60)

    /// How long periodic rounds are skipped after one that ended in sync. Purging and the packaged
    /// alert both need such a round every ten minutes.
    var syncRest: Duration {
        switch self {
        case .active: .zero
        case .idle: .seconds(300)
        case .metered: .seconds(540)
        }
    }
}

extension LinkMessage {
    /// Whether a link carries this message even while nothing happens. A round that finds a
    /// difference goes on to other messages.
    var isRoutine: Bool {
        switch self {
        case .ping, .pong, .clock, .report, .meteredReport, .syncTurn, .syncAnswer: true
        default: false
        }
    }
}
