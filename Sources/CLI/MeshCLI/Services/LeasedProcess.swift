// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshProcess

/// A program that runs under a lease, in a process group of its own.
///
/// A second `meshctl`, the watchdog, stops the group when the deadlines on its input cease. That
/// also works if the first one is paused or killed. Times are milliseconds since the boot.
struct LeasedProcess {
    /// How long before the lease expires the program gets SIGTERM, and SIGKILL.
    private static let terminateLead: Int64 = 500
    private static let killLead: Int64 = 100
    /// Allows for the time that a new deadline takes to reach the watchdog.
    private static let slack: Int64 = 50

    let fence: UInt64
    private let group: Int32
    /// Keeping this open prevents a SIGPIPE after the watchdog has ended.
    private let reader: SystemFile
    private var writer: SystemFile?
    private var deadline: Int64

    static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    }

    /// - Parameter exited: gets the exit status, once no process of the group can run.
    init(
        _ command: [String], fence: UInt64, deadline: Int64,
        exited: @escaping @Sendable (Int32) -> Void
    ) throws {
        let ends = try Subprocess.pipe()
        try ends.writer.write(Self.bytes(of: deadline))
        var environment: [String: String] = ProcessInfo.processInfo.environment
        environment["MESH_FENCE"] = String(fence)
        let program = try Subprocess(
            "/usr/bin/env", arguments: ["env", "--"] + command, environment: environment,
            isolating: [.signals, .descriptors])
        do {
            let watchdog = try Subprocess(
                "/proc/self/exe",
                arguments: [
                    "meshctl", "lease", "run", "watchdog", "--watchdog", String(program.id),
                ],
                streams: [0: ends.reader], isolating: [.signals, .descriptors])
            try DetachedThread.start {
                // However the watchdog has ended, the program must not go on without it.
                _ = try? watchdog.wait()
                kill(-program.id, SIGKILL)
            }
            try DetachedThread.start {
                let status: Int32 = (try? program.wait()) ?? 1
                kill(-program.id, SIGKILL)
                exited(status)
            }
        } catch {
            kill(-program.id, SIGKILL)
            throw error
        }
        self.fence = fence
        self.deadline = deadline
        group = program.id
        reader = ends.reader
        writer = ends.writer
    }

    static func isUsable(_ deadline: Int64) -> Bool { now < deadline - terminateLead - slack }

    /// Whether the watchdog may have begun to stop the program.
    var isStopping: Bool { writer == nil || !Self.isUsable(deadline) }

    mutating func extend(to time: Int64) throws {
        guard !isStopping else { return stop() }
        deadline = max(deadline, time)
        try writer?.write(Self.bytes(of: deadline))
    }

    mutating func stop() { writer = nil }

    func send(_ signal: Int32) { kill(-group, signal) }

    /// Runs the watchdog.
    static func watch(group: Int32) throws {
        guard group > 1 else { throw ValidationError("--watchdog needs a process group") }
        var deadline: Int64 = 0
        repeat {
            var time: Int64 = 0
            guard read(STDIN_FILENO, &time, 8) == 8 else { break }
            deadline = time
        } while hasInput(before: deadline - terminateLead)
        kill(-group, SIGTERM)
        while now < deadline - killLead, kill(-group, 0) == 0 { usleep(10_000) }
        kill(-group, SIGKILL)
    }

    private static func hasInput(before time: Int64) -> Bool {
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        return poll(&input, 1, Int32(clamping: max(0, time - now))) > 0
    }

    private static func bytes(of time: Int64) -> [UInt8] { withUnsafeBytes(of: time) { Array($0) } }
}
