// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshBasics
import MeshProcess
import MeshSetup

/// Another process of this program. It ends when its parent does, however the parent ends.
struct ChildProcess: Sendable {
    private static let variable: String = "HOLDFAST_CHILD"

    static var isChild: Bool { getenv(variable) != nil }

    let id: pid_t

    /// - Parameters:
    ///   - line: receives each line of the child's standard error.
    ///   - exited: called after the last line, with whether it exited with status 0.
    init(
        arguments: [String] = [], settings: SettingsSource,
        line: @escaping @Sendable (String) -> Void, exited: @escaping @Sendable (Bool) -> Void
    ) throws {
        var ends: [CInt] = [-1, -1]
        guard socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
        else { throw SetupError("cannot start meshd", errno: errno) }
        let (own, other) = (
            SystemFile(owning: ends[0], name: "meshd"), SystemFile(owning: ends[1], name: "meshd")
        )
        var environment: [String: String] = settings.environment
        environment[Self.variable] = "1"
        environment["NOTIFY_SOCKET"] = nil
        let process: Subprocess
        do {
            process = try Subprocess(
                "/proc/self/exe", arguments: ["meshd"] + arguments, environment: environment,
                streams: [STDIN_FILENO: other, STDERR_FILENO: other], isolating: [.signals])
        } catch let error as SystemError {
            throw SetupError("cannot start meshd", errno: error.code)
        }
        id = process.id
        try DetachedThread.start {
            Self.readLines(from: own, into: line)
            exited((try? process.wait()) == 0)
        }
    }

    /// In a child, requests a shutdown once the parent's end of standard input closes.
    static func followParent() throws {
        guard isChild else { return }
        signal(SIGPIPE, SIG_IGN)
        try DetachedThread.start {
            while readLine() != nil {}
            kill(getpid(), SIGTERM)
        }
    }

    private static func readLines(from file: SystemFile, into line: (String) -> Void) {
        guard let stream = fdopen(fcntl(file.descriptor, F_DUPFD_CLOEXEC, 0), "r") else {
            return
        }
        defer { fclose(stream) }
        // A longer line arrives in several parts.
        var buffer = [CChar](repeating: 0, count: 16_384)
        while fgets(&buffer, CInt(buffer.count), stream) != nil {
            let bytes: [UInt8] = buffer.prefix { $0 != 0 && $0 != 10 }
                .map { UInt8(truncatingIfNeeded: $0) }
            line(String(decoding: bytes, as: UTF8.self))
        }
    }
}
