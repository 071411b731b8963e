// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import FoundationEssentials
package import MeshCore
internal import NIOCore

#if canImport(Glibc)
    internal import Glibc
#endif

/// An address of IPv4 that this host has for a second at a time, besides its own.
///
/// It is given to the interface with a lifetime that is renewed, so it goes with the process. The
/// segment is told by gratuitous ARP (RFC 5227, §3), which replaces what others remember.
///
/// Source: rtnetlink(7), packet(7). Needs CAP_NET_ADMIN and CAP_NET_RAW.
package struct InterfaceAddress: Sendable {
    /// Why the system refuses: the error's number.
    package struct Refused: Error {
        /// As in `errno`.
        package let code: CInt
    }

    /// The least that the system knows.
    private static let lifetimeSeconds: UInt32 = 1

    private let bytes: [UInt8]
    private let index: UInt32
    private let hardware: [UInt8]

    /// Finds the interface in whose network an address is; nil where there is none.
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
        let hardware = text.split { !$0.isHexDigit }.compactMap { UInt8($0, radix: 16) }
        guard hardware.count == 6 else { return nil }
        (bytes, self.index, self.hardware) = (address.bytes, index, hardware)
    }

    /// Gives the address to the interface for a second more.
    package func renew() throws(Refused) {
        // NLM_F_CREATE and NLM_F_REPLACE.
        try ask(type: 20, flags: 0x400 | 0x100, seconds: Self.lifetimeSeconds)
    }

    /// Takes it away at once.
    package func drop() throws(Refused) { try ask(type: 21, flags: 0, seconds: nil) }

    /// A request of rtnetlink: RTM_NEWADDR is 20, RTM_DELADDR 21.
    private func ask(type: UInt16, flags: UInt16, seconds: UInt32?) throws(Refused) {
        var body = WireWriter()
        // An address of its own, which makes no route (RT_SCOPE_UNIVERSE).
        for byte in [UInt8(AF_INET), 32, 0, 0] { body.u8(byte) }
        body.u32(index)
        // IFA_LOCAL and IFA_ADDRESS.
        for attribute: UInt16 in [2, 1] {
            body.u16(8)
            body.u16(attribute)
            body.append(bytes)
        }
        if let seconds {
            // IFA_CACHEINFO: preferred, valid, and two times that the system fills in.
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

    /// - Returns: the error's number that the system answers with; 0 for none.
    private static func exchange(_ message: [UInt8]) -> CInt {
        let kind = CInt(SOCK_RAW.rawValue) | CInt(SOCK_CLOEXEC.rawValue)
        let descriptor = socket(AF_NETLINK, kind, 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        guard write(descriptor, message, message.count) == message.count else {
            return errno
        }
        var answer = [UInt8](repeating: 0, count: 1024)
        let count = recv(descriptor, &answer, answer.count, 0)
        guard count >= 20 else { return count < 0 ? errno : EIO }
        var reader = WireReader(Array(answer[16..<20]))
        return (try? reader.u32()).map { -CInt(bitPattern: $0) } ?? EIO
    }

    /// Tells the segment that the address is here now.
    package func announce() {
        let descriptor = socket(
            AF_PACKET, CInt(SOCK_RAW.rawValue) | CInt(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        let everybody = [UInt8](repeating: 0xff, count: 6)
        // Some listen to questions alone, some to answers.
        for operation: UInt8 in [1, 2] {
            let frame: [UInt8] =
                everybody + hardware + [8, 6] + [0, 1, 8, 0, 6, 4, 0, operation] + hardware + bytes
                + (operation == 1 ? [UInt8](repeating: 0, count: 6) : hardware) + bytes
            Self.send(frame, descriptor, index: index)
        }
    }

    /// A `sockaddr_ll` is family, protocol in the order of networks, interface, and the receiver.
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
