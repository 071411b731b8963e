// SPDX-License-Identifier: Apache-2.0

/// The port that gives published pages an origin apart from the console's.
///
/// It follows from the API's port alone, so the same rule holds on both sides of a tunnel, a proxy
/// or a container's port mapping. The distance keeps it clear of servers on consecutive ports.
package enum PagePort {
    private static let distance: UInt16 = 10_000

    package static func of(apiPort: UInt16) -> UInt16 {
        // Browsers refuse port 10080 (Fetch Standard, "Port blocking").
        if apiPort == 80 { return 10_081 }
        return apiPort <= .max - distance ? apiPort + distance : apiPort - distance
    }

    /// The API ports that have this page port.
    package static func apiPorts(of port: UInt16) -> [UInt16] {
        [port &- distance, port &+ distance, 80].filter { of(apiPort: $0) == port }
    }
}
