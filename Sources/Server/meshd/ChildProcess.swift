// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshSetup

/// Another process of this program. It ends when its parent does, however the parent ends.
///
/// Foundation's `Process` is unsafe in a process with many open descriptors.
struct ChildProcess: Sendable {
    private static let variable: String = "HOLDFAST_CHILD"

    /// Whether this process was started as a `ChildProcess`.
    static var isChild: Bool { getenv(variable) != nil }

    let id: pid_t

    /// Starts the process.
    ///
    /// - Parameters:
    ///   - line: receives each line of its standard error.
    ///   - exited: called after the last line, with whether it exited with status 0.
    init(
        arguments: [String] = [], settings: SettingsSource,
        line: @escaping @Sendable (String) -> Void, exited: @escaping @Sendable (Bool) -> Void
    ) throws {
        var ends: [CInt] = [-1, -1]
        guard socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
        else { throw SetupError("cannot start meshd", errno: errno) }
        defer { close(ends[1]) }
        let own = FileHandle(fileDescriptor: ends[0], closeOnDealloc: true)
        var environment: [String: String] = settings.environment
        environment[Self.variable] = "1"
        environment["NOTIFY_SOCKET"] = nil
        let id: pid_t = try Self.spawn(arguments, environment: environment, socket: ends[1])
        self.id = id
        Thread.detachNewThread {
            Self.readLines(from: own, into: line)
            var status: CInt = -1
            while waitpid(id, &status, 0) < 0, errno == EINTR {}
            exited(status == 0)
        }
    }

    /// In a child, requests a shutdown once the parent's end of standard input closes.
    static func followParent() {
        guard isChild else { return }
        signal(SIGPIPE, SIG_IGN)
        Thread.detachNewThread {
            while readLine() != nil {}
            kill(getpid(), SIGTERM)
        }
    }

    private static func readLines(from file: FileHandle, into line: (String) -> Void) {
        guard let stream = fdopen(fcntl(file.fileDescriptor, F_DUPFD_CLOEXEC, 0), "r") else {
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

    private static func spawn(
        _ arguments: [String], environment: [String: String], socket: CInt
    ) throws -> pid_t {
        let words: [UnsafeMutablePointer<CChar>?] = (["meshd"] + arguments).map { strdup($0) }
        let variables: [UnsafeMutablePointer<CChar>?] = environment.map { strdup("\($0)=\($1)") }
        defer { for text in words + variables { free(text) } }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, socket, STDIN_FILENO)
        posix_spawn_file_actions_adddup2(&actions, socket, STDERR_FILENO)
        // Worker threads block signals, and a child would inherit that. Its own process group
        // keeps the terminal's signals for the parent.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigaddset(&signals, SIGTERM)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP))
        var id = pid_t()
        let code: CInt = posix_spawn(
            &id, "/proc/self/exe", &actions, &attributes, words + [nil], variables + [nil])
        guard code == 0 else { throw SetupError("cannot start meshd", errno: code) }
        return id
    }
}
