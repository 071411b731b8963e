// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Logging
import MeshCore

/// Writes structured entries to systemd's journal, so that a filter such as `journalctl
/// MESH_CODE=disk_failed` finds them.
///
/// Source: systemd, "Native Journal Protocol"; systemd.exec(5), `$JOURNAL_STREAM`.
struct Journal: Sendable {
    private static let path = "/run/systemd/journal/socket"
    private let socket: Int32

    /// Returns nil unless standard error is connected to the journal.
    init?() {
        var file = stat()
        guard let stream = ProcessInfo.processInfo.environment["JOURNAL_STREAM"],
            fstat(STDERR_FILENO, &file) == 0, stream == "\(file.st_dev):\(file.st_ino)"
        else { return nil }
        socket = Glibc.socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard socket >= 0 else { return nil }
    }

    /// Returns whether the entry was sent.
    func write(
        _ message: String, _ level: Logger.Level, code: String,
        fields: [(key: String, value: String)]
    ) -> Bool {
        var text = "SYSLOG_IDENTIFIER=meshd\nPRIORITY=\(Self.priority(level))\nMESH_CODE=\(code)\n"
        text += "MESSAGE=\(message.visible)\n"
        for (key, value) in fields {
            let name = key.uppercased().map { $0.isLetter || $0.isNumber ? $0 : "_" }
            text += "MESH_\(String(name))=\(value.visible)\n"
        }
        return UnixDatagram.send(text, to: Self.path, by: socket)
    }

    /// As in syslog(3).
    private static func priority(_ level: Logger.Level) -> Int {
        switch level {
        case .trace, .debug: 7
        case .info: 6
        case .notice: 5
        case .warning: 4
        case .error: 3
        case .critical: 2
        }
    }
}

/// Sends datagrams to Unix sockets, such as those of systemd.
enum UnixDatagram {
    /// Returns whether the text was sent. A leading `@` in the path selects an abstract socket.
    @discardableResult
    static func send(_ text: String, to path: String, by socket: Int32) -> Bool {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes = Array(path.utf8)
        guard bytes.count < MemoryLayout.size(ofValue: address.sun_path) else { return false }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        if path.hasPrefix("@") { address.sun_path.0 = 0 }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + bytes.count)
        let sent = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(socket, text, text.utf8.count, Int32(MSG_NOSIGNAL), $0, length)
            }
        }
        return sent == text.utf8.count
    }
}
