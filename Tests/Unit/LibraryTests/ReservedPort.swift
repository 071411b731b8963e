// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshBasics
import Testing

/// A loopback TCP port that the kernel assigns to nobody else while this value lives.
///
/// The socket is bound but does not listen, so a server that sets `SO_REUSEADDR` can use the port.
struct ReservedPort {
    let socket: SystemFile
    let number: Int

    var address: String { "127.0.0.1:\(number)" }

    init() throws {
        let descriptor = Glibc.socket(AF_INET, CInt(SOCK_STREAM.rawValue), 0)
        var isOn: CInt = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<CInt>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, size) == 0 && getsockname(descriptor, $0, &size) == 0
            }
        }
        try #require(isBound)
        socket = SystemFile(owning: descriptor, name: "a reserved port")
        number = Int(UInt16(bigEndian: address.sin_port))
    }
}
