// SPDX-License-Identifier: Apache-2.0

import Glibc
import Mesh
import MeshCore
import MeshHTTP
import MeshSetup
import NIOCore

/// An address that a setting makes the server listen on.
struct Listener {
    let setting: String
    let host: String
    var port: Int

    static func all(in settings: Settings) -> [Listener] {
        let (mesh, api) = (settings.mesh, settings.api)
        let http: [(String, String?)] = [
            ("http.listen", api.listen), ("content.listen", api.contentListen),
            ("metrics.listen", api.metricsListen),
        ]
        return [Listener(setting: "mesh.listen", host: mesh.listenHost, port: mesh.listenPort)]
            + http.compactMap { setting, text in
                text.flatMap { Address($0) }.map {
                    let host: String = $0.bareHost == "localhost" ? "127.0.0.1" : $0.bareHost
                    return Listener(setting: setting, host: host, port: Int($0.port))
                }
            }
    }

    /// `HOST:PORT`, as in the setting.
    var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// `HOST:PORT` for a client on this host.
    var localAddress: String {
        isWildcard ? "\(host == "::" ? "[::1]" : "127.0.0.1"):\(port)" : address
    }

    private var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

    func collides(with other: Listener) -> Bool {
        port != 0 && port == other.port && (host == other.host || isWildcard || other.isWildcard)
    }

    /// The same host with another port; 0 lets `probe` choose one.
    func on(port: Int) -> Listener { Listener(setting: setting, host: host, port: port) }

    /// Binds the address and releases it again.
    ///
    /// - Returns: the listener with the port that was bound.
    @discardableResult
    func probe() throws -> Listener {
        let bound: Listener = on(port: try bind(SOCK_STREAM))
        if setting == "mesh.listen" { _ = try bound.bind(SOCK_DGRAM) }
        return bound
    }

    private func bind(_ type: __socket_type) throws -> Int {
        guard
            let resolved = (try? SocketAddress(ipAddress: host, port: port))
                ?? (try? SocketAddress.makeAddressResolvingHost(host, port: port))
        else { throw SetupError("\(setting): cannot resolve '\(host)'") }
        let descriptor = socket(resolved.protocol.rawValue, CInt(type.rawValue), 0)
        guard descriptor >= 0 else { throw SetupError("\(setting): \(address)", errno: errno) }
        defer { close(descriptor) }
        var reuse: CInt = type == SOCK_STREAM ? 1 : 0
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &reuse, socklen_t(MemoryLayout<CInt>.size))
        guard resolved.withSockAddr({ Glibc.bind(descriptor, $0, socklen_t($1)) }) == 0 else {
            throw SetupError("\(setting): \(address)", errno: errno)
        }
        // In both address families the port follows the 16 bits of the family.
        var name = [UInt16](repeating: 0, count: 16)
        name.withUnsafeMutableBytes { bytes in
            var length = socklen_t(bytes.count)
            getsockname(
                descriptor, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length)
        }
        return Int(UInt16(bigEndian: name[1]))
    }
}
