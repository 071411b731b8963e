// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a dial failed, with a description for operators.
package struct DialError: Error, Hashable, CustomStringConvertible {
    package enum Stage: Hashable, Sendable {
        /// The DNS lookup. A temporary failure is also what a WAN outage looks like.
        case lookup(isTemporary: Bool)
        /// The TCP connection, or the tunnel through a proxy.
        case connection
        /// The link's handshake. The error is nil after a timeout.
        case handshake(LinkError?)
    }

    package let description: String
    package let stage: Stage

    package init(_ description: String, stage: Stage = .connection) {
        self.description = description
        self.stage = stage
    }

    package var linkError: LinkError? {
        if case .handshake(let error) = stage { error } else { nil }
    }

    /// Combines this failure to dial a host name with the failure to dial the IP addresses at which
    /// that name last worked. The result has the stage of the more informative failure.
    ///
    /// - Parameter isCentral: whether this server is central, and may rightly own the name. On an
    ///   edge server, a name that now leads to the server itself is blocked by a DNS filter.
    package func combined(
        withFallback fallback: DialError, at addresses: [Address], isCentral: Bool
    ) -> DialError {
        let isConclusive =
            switch stage {
            case .lookup(let isTemporary): !isTemporary
            case .connection, .handshake(nil): false
            case .handshake(let error): error != .selfConnect || isCentral
            }
        let list = addresses.map(\.description).joined(separator: ", ")
        return DialError(
            "\(description); the last working address (\(list)) also failed: \(fallback)",
            stage: isConclusive ? stage : fallback.stage)
    }
}
