// SPDX-License-Identifier: Apache-2.0

/// Why a dial led to no link.
package struct DialFailure: Hashable, Sendable {
    /// Kinds of causes, each with a remedy of its own.
    package enum Cause: String, Sendable {
        /// Nothing accepted the connection, or it broke off.
        case unreachable
        /// The name did not resolve.
        case dnsFailed = "dns_failed"
        /// A web server answered, such as a captive portal.
        case webServer = "web_server"
        /// This node itself answered.
        case ownAddress = "own_address"
        /// Who answered has another mesh secret, or speaks something else.
        case wrongMesh = "wrong_mesh"
        /// Who answered speaks no protocol version of this program's.
        case noCommonVersion = "no_common_version"
        /// The certificate that was shown is not one of this mesh.
        case certificateRefused = "certificate_refused"

        /// Whether the dial failed on the way, so that it shows nothing about the server.
        package var isOfPath: Bool { [.unreachable, .dnsFailed, .webServer].contains(self) }
    }

    /// The kind.
    package let cause: Cause
    /// What happened, for a person.
    package let reason: String

    /// Describes a failure.
    package init(_ cause: Cause, _ reason: String) {
        self.cause = cause
        self.reason = reason
    }
}
