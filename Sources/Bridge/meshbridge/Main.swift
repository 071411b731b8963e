// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Dispatch
import FoundationEssentials
import Glibc
import MeshBridgeCore
import MeshCrypto
import MeshProcess
import UnixSignals

@main
struct Main: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshbridge",
        abstract: "Connect a Holdfast mesh to message brokers, databases and webhooks.",
        discussion: """
            Use 'meshctl bridge' to see lag and to replay dead letters.

            Exit codes: 0 success, 1 error, 64 usage error, 78 invalid configuration.
            """,
        version: "0.3.0", subcommands: [Run.self, Check.self], defaultSubcommand: Run.self)

    static func main() async {
        // The broker libraries write to sockets that a peer may have closed.
        signal(SIGPIPE, SIG_IGN)
        Allocator.configure()
        MemoryDumps.forbid()
        do { try Sodium.start() } catch { exit(withError: error) }
        await main(nil)
    }
}

struct ConfigurationOption: ParsableArguments {
    private static let invalid = ExitCode(78)

    @Option(help: "The configuration file.") var config = "/etc/meshbridge/bridge.yaml"

    func settings() throws -> BridgeSettings {
        let directory = URL(fileURLWithPath: config).deletingLastPathComponent().path
        let yaml = try Self.orExit("") { try TextFile.read(config) }
        return try Self.orExit("\(config): ") {
            try BridgeSettings(yaml: yaml, directory: directory)
        }
    }

    static func orExit<Value>(_ prefix: String, _ body: () throws -> Value) throws -> Value {
        do { return try body() } catch {
            Log.print("meshbridge: \(prefix)\(describe(error))", to: .errors)
            throw invalid
        }
    }
}

struct Run: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Run the connectors until SIGTERM or SIGINT.")

    /// A broker library may be blocked in a call. Ending in the middle of it loses nothing.
    private static let shutdownSeconds = 8

    @OptionGroup var file: ConfigurationOption

    func run() async throws {
        let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint)
        let settings = try file.settings()
        let mesh = try ConfigurationOption.orExit("") { try MeshSession(settings) }
        try await withThrowingTaskGroup { group in
            group.addTask { try await Bridge(settings: settings, mesh: mesh).run() }
            group.addTask { for await _ in signals { break } }
            try await group.next()
            DispatchQueue(label: "shutdown")
                .asyncAfter(deadline: .now() + .seconds(Self.shutdownSeconds)) { _exit(0) }
            group.cancelAll()
        }
    }
}
