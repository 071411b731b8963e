// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Ranks this host's interfaces as its routing table does, and wired before wireless in a tie.
package struct InterfaceCosts: Sendable {
    private var costs: [String: Int] = [:]

    /// Reads the IPv4 routes from proc(5).
    package init() {
        // Without the table, all interfaces rank alike.
        let table: String? = try? String(contentsOfFile: "/proc/self/net/route", encoding: .utf8)
        let routes: [[Substring]] = (table ?? "").split(separator: "\n").dropFirst()
            .map { $0.split(separator: "\t") }.filter { $0.count > 6 }
        for (name, own) in Dictionary(grouping: routes, by: { String($0[0]) }) {
            // Some DHCP clients give only the default route a metric.
            let metric: UInt32? = own.compactMap { UInt32($0[6]) }.filter { $0 > 0 }.min()
            let isWireless: Bool = FileManager.default.fileExists(
                atPath: "/sys/class/net/\(name)/phy80211")
            costs[name] = Int(metric ?? 0) * 2 + (isWireless ? 1 : 0)
        }
    }

    /// A lower cost is better. Nil stands for a path through a router, which ranks last.
    package subscript(interface: String?) -> Int {
        guard let interface else { return .max }
        // An address with a label is listed as "eth0:1". An interface without routes is not set up.
        return interface == "lo" ? 0 : costs[String(interface.prefix { $0 != ":" })] ?? .max - 1
    }
}
