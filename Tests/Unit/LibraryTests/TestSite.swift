// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshBasics
import MeshClient
import MeshProcess
import Testing

/// The site `hq` of a new mesh, served by real `meshd` processes on loopback.
///
/// Tests use it inside an exit test, which gives them a process of their own. In the shared process
/// other tests occupy the cooperative threads for longer than the timeouts of links and requests.
final class TestSite {
    struct Server {
        let process: Subprocess
        let http: ReservedPort
        let link: ReservedPort

        var url: String { "http://\(http.address)" }

        func client(token: String? = nil) -> NodeClient {
            NodeClient(.http(host: "127.0.0.1", port: http.number, token: token))
        }

        /// Sends SIGKILL or SIGSTOP and waits until it has taken effect.
        func send(_ signal: CInt) {
            var status = siginfo_t()
            kill(process.id, signal)
            let change = signal == SIGSTOP ? WSTOPPED | WEXITED : WEXITED
            waitid(P_PID, id_t(process.id), &status, change | WNOWAIT)
        }
    }

    let folder = NSTemporaryDirectory() + "holdfast-\(UUID().uuidString)"
    private let programs = URL(fileURLWithPath: CommandLine.arguments[0])
        .deletingLastPathComponent().path
    private var servers: [Server] = []
    private var keys: String { folder + "/keys" }

    /// Records an error of `body` as an issue, because an exit test would only report a crash.
    static func run(_ body: (TestSite) async throws -> Void) async throws {
        let site = TestSite()
        try FileManager.default.createDirectory(
            atPath: site.folder, withIntermediateDirectories: true)
        do {
            try site.ctl("mesh", "create", site.keys, "--name=test", "--no-passphrase")
            try await body(site)
        } catch {
            Issue.record("\(error)")
        }
        for server in site.servers { server.send(SIGKILL) }
        try FileManager.default.removeItem(atPath: site.folder)
    }

    /// Runs `meshctl` for the server `centre`.
    func ctl(_ arguments: String...) throws { try ctl(arguments) }

    private func ctl(_ arguments: [String]) throws {
        let command = ["MESH_DATA=\(folder)/centre", programs + "/meshctl"] + arguments
        let (code, _, errors) = try Subprocess.run(command, input: [])
        try #require(code == 0, "\(arguments): \(String(decoding: errors, as: UTF8.self))")
    }

    func createNamespace(_ name: String, merge: String) throws {
        try ctl(
            "namespace", "create", name, "--keys", keys, "--audience=site", "--writers=site",
            "--merge", merge)
    }

    /// Returns the path of a new ticket. Only the server `centre` is central.
    func ticket(for name: String) throws -> String {
        let path = "\(folder)/\(name).ticket"
        try ctl(
            ["ticket", "create", "--keys", keys, "--site=hq", "--node", name, "--out", path]
                + (name == "centre" ? ["--central"] : []))
        return path
    }

    /// Starts a server that dials the first one.
    func start(_ name: String, _ flags: String...) async throws -> Server {
        let data = "\(folder)/\(name)"
        try ctl("join", ticket(for: name), "--data", data)
        let http = try ReservedPort()
        let link = try ReservedPort()
        let log = SystemFile(owning: creat(data + ".log", 0o600), name: "a log")
        let seeds = servers.prefix(1).map { "--mesh-seeds=\($0.link.address)" }
        let arguments = [
            "meshd", "--data", data, "--store-volatile", "--discovery-enabled=false",
            "--mesh-listen", link.address, "--http-listen", http.address,
            "--http-urls=http://\(http.address)", "--http-loopback=open",
        ]
        let process = try Subprocess(
            programs + "/meshd", arguments: arguments + seeds + flags, streams: [1: log, 2: log],
            isolating: [.descriptors])
        let server = Server(process: process, http: http, link: link)
        servers.append(server)
        var output = ""
        try await eventually("\(name) is ready; it logged: \(output)") {
            output = try String(contentsOfFile: data + ".log", encoding: .utf8)
            return output.contains("meshd: ready\n")
        }
        return server
    }
}

/// Polls until a condition holds. An error counts as false, except in the last attempt.
func eventually(_ what: @autoclosure () -> String, _ condition: () async throws -> Bool)
    async throws
{
    for _ in 0..<1200 {
        if (try? await condition()) == true { return }
        try await Task.sleep(for: .milliseconds(50))
    }
    let holds = try await condition()
    let description = what()
    try #require(holds, "timed out waiting until \(description)")
}
