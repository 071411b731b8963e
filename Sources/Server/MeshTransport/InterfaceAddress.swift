// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import FoundationEssentials
internal import Glibc
package import MeshCore
internal import NIOCore

/// A secondary IPv4 address that this host leases for one second at a time.
///
/// The kernel removes the address unless it is renewed, so it disappears if the process dies.
/// Gratuitous ARP (RFC 5227, §3) updates the ARP caches of the other hosts on the segment.
///
/// Source: rtnetlink(7), packet(7). Needs CAP_NET_ADMIN and CAP_NET_RAW.
package struct InterfaceAddress: Sendable {
    /// The `errno` value with which the kernel refused a request.
    package struct Refused: Error {
        package let code: CInt
    }

    /// The shortest lifetime that the kernel supports.
    private static let lifetimeSeconds: UInt32 = 1

    private let bytes: [UInt8]
    private let index: UInt32
    private let mac: [UInt8]

    /// Finds the interface whose network contains the address; nil if there is none.
    package init?(_ address: IPAddress) {
        guard address.bytes.count == 4 else { return nil }
        let device = ((try? System.enumerateDevices()) ?? []).first { device in
            guard let own = device.address?.networkBytes, own != address.bytes,
                let mask = device.netmask?.networkBytes, own.count == 4, mask.count == 4
            else { return false }
            return (0..<4).allSatisfy { own[$0] & mask[$0] == address.bytes[$0] & mask[$0] }
        }
        guard let device, let index = UInt32(exactly: device.interfaceIndex) else { return nil }
        // An address with a label is listed as "eth0:1"; sysfs knows only "eth0".
        let name = device.name.prefix { $0 != ":" }
        let path = "/sys/class/net/\(name)/address"
        // An unreadable address fails the initialiser below.
        let text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
        let mac = text.split { !$0.isHexDigit }.compactMap { UInt8($0, radix: 16) }
        guard mac.count == 6 else { return nil }
        (bytes, self.index, self.mac) = (address.bytes, index, mac)
    }

    /// Adds the address to the interface, or renews it for another second.
    package func renew() throws(Refused) {
        // NLM_F_CREATE and NLM_F_REPLACE.
        try request(type: 20, flags: 0x400 | 0x100, seconds: Self.lifetimeSeconds)
    }

    package func remove() throws(Refused) { try request(type: 21, flags: 0, seconds: nil) }

    /// Sends an rtnetlink request of type RTM_NEWADDR (20) or RTM_DELADDR (21).
    private func request(type: UInt16, flags: UInt16, seconds: UInt32?) throws(Refused) {
        var body = WireWriter()
        // The `ifaddrmsg` has a /32 prefix, which adds no subnet route, and RT_SCOPE_UNIVERSE.
        for byte in [UInt8(AF_INET), 32, 0, 0] { body.u8(byte) }
        body.u32(index)
        // IFA_LOCAL and IFA_ADDRESS.
        for attribute: UInt16 in [2, 1] {
            body.u16(8)
            body.u16(attribute)
            body.append(bytes)
        }
        if let seconds {
            // IFA_CACHEINFO: the preferred and valid lifetimes, and two kernel timestamps.
            body.u16(20)
            body.u16(6)
            for number in [seconds, seconds, 0, 0] { body.u32(number) }
        }
        var message = WireWriter()
        message.u32(UInt32(16 + body.bytes.count))
        message.u16(type)
        // NLM_F_REQUEST and NLM_F_ACK.
        message.u16(flags | 1 | 4)
        message.u32(1)
        message.u32(0)
        message.append(body.bytes)
        let code = Self.exchange(message.bytes)
        if code != 0 { throw Refused(code: code) }
    }

    /// - Returns: the `errno` value of the kernel's response; 0 for success.
    private static func exchange(_ message: [UInt8]) -> CInt {
        let kind = CInt(SOCK_RAW.rawValue) | CInt(SOCK_CLOEXEC.rawValue)
        let descriptor = socket(AF_NETLINK, kind, 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        guard write(descriptor, message, message.count) == message.count else {
            return errno
        }
        var response = [UInt8](repeating: 0, count: 1024)
        let count = recv(descriptor, &response, response.count, 0)
        // The negated error code follows the 16-byte netlink header.
        guard count >= 20 else { return count < 0 ? errno : EIO }
        var reader = WireReader(Array(response[16..<20]))
        return (try? reader.u32()).map { -CInt(bitPattern: $0) } ?? EIO
    }

    package func announce() {
        let descriptor = socket(AF_PACKET, CInt(SOCK_RAW.rawValue) | CInt(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        let broadcast = [UInt8](repeating: 0xff, count: 6)
        // Some hosts learn only from ARP requests (1), and others from replies (2).
        for operation: UInt8 in [1, 2] {
            // EtherType ARP, then Ethernet (1), IPv4 (0x0800) and their address lengths.
            let frame: [UInt8] =
                broadcast + mac + [8, 6] + [0, 1, 8, 0, 6, 4, 0, operation] + mac + bytes
                + (operation == 1 ? [UInt8](repeating: 0, count: 6) : mac) + bytes
            Self.send(frame, descriptor, index: index)
        }
    }

    /// Builds a `sockaddr_ll`: family, big-endian protocol, interface index and address length.
    private static func send(_ frame: [UInt8], _ descriptor: CInt, index: UInt32) {
        withUnsafeTemporaryAllocation(byteCount: 20, alignment: 4) { address in
            address.initializeMemory(as: UInt8.self, repeating: 0)
            address.storeBytes(of: UInt16(AF_PACKET), as: UInt16.self)
            address.storeBytes(of: UInt16(0x0806).bigEndian, toByteOffset: 2, as: UInt16.self)
            address.storeBytes(of: index, toByteOffset: 4, as: UInt32.self)
            address.storeBytes(of: 6, toByteOffset: 11, as: UInt8.self)
            let target = address.assumingMemoryBound(to: sockaddr.self).baseAddress
            _ = sendto(descriptor, frame, frame.count, 0, target, 20)
        }
    }
}
