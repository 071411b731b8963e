// SPDX-License-Identifier: Apache-2.0

/// Decides when to activate a downloaded release, so that a site's servers switch together.
package enum Activation {
    /// How long to wait for a neighbour whose status does not mention the release. A working server
    /// reports it at once, so a silent one is faulty and must not delay its site.
    private static let silenceMax: Duration = .seconds(10)

    /// Whether the activation time has come, and either every neighbour is ready or has failed, or
    /// the wait for them has timed out.
    ///
    /// - Parameters:
    ///   - readyFor: how long ago the download completed.
    ///   - localTime: the site's clock, as `yyyy-MM-ddTHH:mm`.
    ///   - neighbours: the latest status of each other live server of the site, if it has one.
    package static func isDue(
        _ release: Release, readyFor: Duration, timeout: Duration, localTime: String,
        neighbours: [ChannelProgress?]
    ) -> Bool {
        guard release.activateAt <= localTime else { return false }
        if readyFor >= timeout { return true }
        return neighbours.allSatisfy { status in
            if let active = status?.active, active >= release.number { return true }
            guard let status, status.target >= release.number else { return readyFor >= silenceMax }
            return status.phase == .ready || status.phase.isFailure
        }
    }
}
