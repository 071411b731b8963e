// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshBasics

/// The result of a program that ran under a time limit.
package struct TimedCommand: Sendable {
    private static let outputBytesMax: Int = 2048

    /// The exit code, as `timeout(1)` reports it.
    package let code: Int32
    /// The end of the captured output.
    package let output: String

    /// Blocks until the program ends. At the limit its process group gets SIGTERM, and SIGKILL 5 s
    /// later.
    ///
    /// - Parameter captured: the numbers of the output streams to keep.
    package init(
        _ arguments: [String], seconds: Int, environment: [String: String], captured: [Int32]
    ) throws {
        // The pipe ends only after this function has returned and closed the writer.
        func start() throws -> (Subprocess, SystemFile) {
            let null = try SystemFile("/dev/null", for: .update)
            let pipe = try Subprocess.pipe()
            var streams: [Int32: SystemFile] = [0: null, 1: null, 2: null]
            for number in captured { streams[number] = pipe.writer }
            let process = try Subprocess(
                "/usr/bin/timeout", arguments: ["timeout", "-k", "5", "\(seconds)"] + arguments,
                environment: environment, streams: streams, isolating: [.signals])
            return (process, pipe.reader)
        }
        let (process, reader) = try start()
        output = String(decoding: Self.tail(of: reader, until: process), as: UTF8.self).stripped
        code = try process.wait()
    }

    /// Why the program failed, in one line.
    package var failure: String {
        if code == 124 || code == 128 + SIGKILL { return "timed out" }
        return output.split(whereSeparator: \.isNewline).last?.stripped ?? "exit code \(code)"
    }

    /// A background process may keep the pipe open, so the program's end also ends the reading.
    private static func tail(of reader: SystemFile, until process: Subprocess) -> [UInt8] {
        var tail: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 64 << 10)
        var hasEnded: Bool = false
        while !hasEnded {
            var state = siginfo_t()
            let result: CInt = waitid(P_PID, id_t(process.id), &state, WEXITED | WNOHANG | WNOWAIT)
            hasEnded = result != 0 || state.si_signo != 0
            var waiting = pollfd(fd: reader.descriptor, events: Int16(POLLIN), revents: 0)
            guard poll(&waiting, 1, 100) > 0 else { continue }
            let count: Int = read(reader.descriptor, &piece, piece.count)
            guard count > 0 else { break }
            tail = Array((tail + piece[..<count]).suffix(outputBytesMax))
        }
        return tail
    }
}
