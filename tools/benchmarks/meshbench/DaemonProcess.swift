// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A `meshd` child process that listens only on loopback.
final class DaemonProcess {
    private let process = Process()
    private(set) var readyAfter = 0.0
    private(set) var bytesRead = 0

    init(_ program: String, _ data: String) throws {
        process.executableURL = URL(fileURLWithPath: program)
        process.arguments = [
            "--data", data, "--mesh-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:17399",
            "--discovery-interfaces", "lo", "--http-loopback", "open",
        ]
        let pipe = Pipe()
        process.standardError = pipe
        let start = ContinuousClock.now
        try process.run()
        var text = ""
        while !text.contains("meshd: ready") {
            let data = pipe.fileHandleForReading.availableData
            guard !data.isEmpty else { fatalError("meshd ended: \(text)") }
            text += String(decoding: data, as: UTF8.self)
        }
        let (seconds, attoseconds) = (ContinuousClock.now - start).components
        readyAfter = Double(seconds) + Double(attoseconds) / 1e18
        bytesRead = field("io", "rchar:")
        pipe.fileHandleForReading.readabilityHandler = { _ = $0.availableData }
    }

    private func field(_ file: String, _ name: String) -> Int {
        let path = "/proc/\(process.processIdentifier)/\(file)"
        let text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
        let line = text.split(separator: "\n").first { $0.hasPrefix(name) }
        return line.flatMap { Int($0.split(whereSeparator: { $0 == " " || $0 == "\t" })[1]) } ?? 0
    }

    var residentBytes: Int { field("status", "VmRSS:") * 1024 }

    var processorSeconds: Double {
        let path = "/proc/\(process.processIdentifier)/stat"
        let text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
        let fields = text.split(separator: ")").last?.split(separator: " ") ?? []
        guard fields.count > 12, let user = Double(fields[11]), let system = Double(fields[12])
        else {
            return 0
        }
        return (user + system) / Double(sysconf(Int32(_SC_CLK_TCK)))
    }

    func stop() {
        process.terminate()
        process.waitUntilExit()
    }
}
