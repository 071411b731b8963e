// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshContent

extension RolloutEffect.Notice {
    var event: NodeEvent? {
        switch self {
        case .activated, .activatedEarly: nil
        case .probeFailed: .contentProbeFailed
        case .probeNotRun: .contentProbeNotRun
        case .duplicateNumber: .contentReleaseTwice
        }
    }

    func log(_ number: ReleaseNumber, of channel: String, probeError: String?, to logger: Logger) {
        var metadata: Logger.Metadata = [
            "content.channel": "\(channel)", "content.release": "\(number)",
        ]
        if let probeError, self == .probeFailed || self == .probeNotRun {
            metadata["error"] = "\(probeError)"
        }
        switch self {
        case .activated: logger.log(.releaseActive, "Activated a release", metadata: metadata)
        case .activatedEarly:
            logger.log(
                .releaseEarly, "A wrong clock activated a release before its time; undoing that",
                metadata: metadata)
        case .probeFailed:
            logger.log(
                .probeFailed,
                "A release failed the content probe; reverting to the previous one, if any",
                metadata: metadata)
        case .probeNotRun:
            logger.log(
                .probeNotRun, "Could not start the content probe; retrying in a minute",
                metadata: metadata)
        case .duplicateNumber: break
        }
    }
}
