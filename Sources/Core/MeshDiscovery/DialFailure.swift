// SPDX-License-Identifier: Apache-2.0

/// Why an outgoing connection did not become a link.
package struct DialFailure: Hashable, Sendable {
    /// The categories of failure. Each needs a different remedy.
    package enum Cause: String, Sendable {
        /// The connection was not accepted, or was interrupted.
        case unreachable
        case dnsFailed = "dns_failed"
        /// A web server answered, such as a captive portal.
        case webServer = "web_server"
        /// The address leads to this node itself.
        case ownAddress = "own_address"
        /// The remote end has a different mesh secret, or uses another protocol.
        case wrongMesh = "wrong_mesh"
        /// The remote end supports none of this node's protocol versions.
        case noCommonVersion = "no_common_version"
        /// The remote end's certificate is not valid in this mesh.
        case certificateRefused = "certificate_refused"

        /// Whether the network path failed, so that nothing is known about the server.
        package var isNetworkFailure: Bool {
            [.unreachable, .dnsFailed, .webServer].contains(self)
        }
    }

    package let cause: Cause
    package let reason: String

    package init(_ cause: Cause, _ reason: String) {
        self.cause = cause
        self.reason = reason
    }
}
