// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
package import MeshCore
package import NIOCore

/// Converts between socket addresses and their written form.
package enum HostPort {
    /// `host:port`, with an IPv6 address in brackets.
    package static func text(_ host: String, port: Int) -> String {
        host.contains(":") && !host.hasPrefix("[") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    package static func text(_ address: SocketAddress) -> String {
        text(host(address) ?? address.ipAddress ?? "?", port: address.port ?? 0)
    }

    /// Combines a source's host with a port to dial; nil if the source is not a unicast address.
    package static func dialable(_ source: SocketAddress, port: UInt16) -> Address? {
        host(source).flatMap { Address(host: $0, port: port) }
    }

    /// Parses an IP literal. A link-local IPv6 address may name its interface: `fe80::1%eth0`.
    package static func address(_ host: String, port: Int) -> SocketAddress? {
        guard let percent = host.firstIndex(of: "%") else {
            return try? SocketAddress(ipAddress: host, port: port)
        }
        let index = if_nametoindex(String(host[host.index(after: percent)...]))
        guard index != 0,
            let plain = try? SocketAddress(ipAddress: String(host[..<percent]), port: port),
            case .v6(let v6) = plain
        else { return nil }
        var address = v6.address
        address.sin6_scope_id = index
        return SocketAddress(address, host: host)
    }

    /// The source's host in a form that can be dialled; nil if it is not a unicast address.
    package static func host(_ source: SocketAddress) -> String? {
        guard let ip = source.ipAddress, let bytes = source.networkBytes else { return nil }
        switch source {
        case .v4:
            guard let first = bytes.first, first != 0, first < 224 else { return nil }
            return ip
        case .v6(let v6):
            guard bytes.first != 0xff else { return nil }
            let index = v6.address.sin6_scope_id
            guard index != 0 else { return "[\(ip)]" }
            var name = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
            guard if_indextoname(index, &name) != nil else { return nil }
            let text = String(
                decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
            return "[\(ip)%\(text)]"
        case .unixDomainSocket: return nil
        }
    }
}
