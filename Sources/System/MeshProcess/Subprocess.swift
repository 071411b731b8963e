// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
package import MeshBasics

/// A program that this process has started.
package struct Subprocess: Sendable {
    /// What the program does not inherit.
    package enum Isolation {
        /// It gets its own process group, which the terminal does not signal, and none of the
        /// signals that the calling thread blocks are blocked in it.
        case signals
        /// Every descriptor but the standard streams is closed.
        case descriptors
    }

    package let id: Int32

    /// - Parameters:
    ///   - arguments: the first is the program's name.
    ///   - environment: by default, that of this process.
    ///   - streams: replaces the standard streams with these numbers.
    package init(
        _ path: String, arguments: [String], environment: [String: String]? = nil,
        streams: [Int32: SystemFile] = [:], isolating isolation: Set<Isolation> = []
    ) throws {
        let argv: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) }
        let variables: [UnsafeMutablePointer<CChar>?] =
            (environment ?? ProcessInfo.processInfo.environment).map { strdup("\($0)=\($1)") }
        defer { for text in argv + variables { free(text) } }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for (number, file) in streams.sorted(by: { $0.key < $1.key }) {
            posix_spawn_file_actions_adddup2(&actions, file.descriptor, number)
        }
        if isolation.contains(.descriptors) {
            let open: [String] = try FileManager.default.contentsOfDirectory(atPath: "/dev/fd/")
            for number in open.compactMap({ Int32($0) }) where number > STDERR_FILENO {
                posix_spawn_file_actions_addclose(&actions, number)
            }
        }
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        if isolation.contains(.signals) { Self.isolateSignals(&attributes) }
        var id = pid_t()
        let code: CInt = withExtendedLifetime(streams) {
            posix_spawn(&id, path, &actions, &attributes, argv + [nil], variables + [nil])
        }
        guard code == 0 else { throw SystemError(path, code: code) }
        self.id = id
    }

    private static func isolateSignals(_ attributes: inout posix_spawnattr_t) {
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigaddset(&signals, SIGTERM)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP))
    }

    /// Waits for the end, and returns the exit code or 128 plus the number of the fatal signal.
    package func wait() throws -> Int32 {
        var status: CInt = 0
        while waitpid(id, &status, 0) < 0 {
            guard errno == EINTR else { throw SystemError("cannot wait for a process") }
        }
        return status & 0x7f == 0 ? status >> 8 & 0xff : 128 + status & 0x7f
    }

    /// Creates a pipe whose ends a program inherits only through `streams`.
    package static func pipe() throws -> (reader: SystemFile, writer: SystemFile) {
        var ends: [Int32] = [-1, -1]
        guard Glibc.pipe(&ends) == 0 else { throw SystemError("a pipe") }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        return (
            SystemFile(owning: ends[0], name: "a pipe"), SystemFile(owning: ends[1], name: "a pipe")
        )
    }

    /// Runs a program from the search path to its end. The code 127 means that it was not found.
    ///
    /// The input and the error output must each fit into a pipe's buffer.
    package static func run(
        _ arguments: [String], input: [UInt8]
    ) throws -> (code: Int32, output: [UInt8], errors: [UInt8]) {
        // A reader sees the end only after this function has returned and closed the writers.
        func start() throws -> (Subprocess, SystemFile, SystemFile) {
            let (source, output, errors) = try (pipe(), pipe(), pipe())
            _ = fcntl(source.writer.descriptor, F_SETFL, O_NONBLOCK)
            try source.writer.write(input)
            let process = try Subprocess(
                "/usr/bin/env", arguments: ["env"] + arguments,
                streams: [0: source.reader, 1: output.writer, 2: errors.writer])
            return (process, output.reader, errors.reader)
        }
        let (process, output, errors) = try start()
        let (outputBytes, errorBytes) = try (output.read(), errors.read())
        return (try process.wait(), outputBytes, errorBytes)
    }
}
