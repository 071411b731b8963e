// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import Mesh
import MeshBasics
import MeshProcess
import MeshReplication
import MeshSetup
import MeshStore

/// Runs `meshd` with the arguments of this process.
///
/// - Parameter postgres: the PostgreSQL store, if the program is linked with it.
@concurrent package func runMeshd(postgres: StoreFactory? = nil) async {
    do { try await Meshd.parse().run(postgres: postgres) } catch { Meshd.exit(withError: error) }
}

/// The command line of the server. It reads the `Settings`, and then runs a `ServerProcess`, a
/// `StartCheck` for `--check`, or a `DevMesh` for `--dev`.
struct Meshd: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshd", abstract: "Run a Holdfast server.",
        discussion: """
            Runs in the foreground, logs to standard error and prints 'meshd: ready' when it is \
            serving.

            A setting such as mesh.listen is taken from its flag (--mesh-listen), then its \
            environment variable (MESH_MESH_LISTEN), then the configuration file, then the fleet \
            file. SIGHUP reloads the settings: if they are valid, the server restarts under the \
            same process ID, which closes its connections.

            Exit codes: 0 clean shutdown, 1 error, 64 usage or configuration error, 78 this host \
            has not joined a mesh or has left it.

            Examples:
              meshd --dev
              meshd --dev --example shop
              meshd --check
            """, version: meshVersion)

    enum Example: String, CaseIterable, ExpressibleByArgument {
        case shop
    }

    @Flag(help: "Start a development mesh on loopback. Its data is temporary without --data.")
    var dev: Bool = false
    @Option(help: "With --dev: the number of servers, 1 to \(DevDirectory.nodesMax).")
    var nodes: Int?
    @Option(help: "With --dev: start an example application and print its link.")
    var example: Example?
    @OptionGroup var data: SettingFlags<DataGroup>
    @Option(
        help:
            "A YAML or JSON configuration file. Default: $MESH_CONFIG, or /etc/mesh/mesh.yaml if it exists."
    ) var config: String?
    @OptionGroup var network: SettingFlags<NetworkGroup>
    @OptionGroup var content: SettingFlags<ContentGroup>
    @OptionGroup var http: SettingFlags<HTTPGroup>
    @Flag(help: "Check the settings, ports and files that a start needs, then exit.")
    var check = false
    @Flag(help: "Print each setting that is given, with its value and its source, then exit.")
    var showSettings = false
    @OptionGroup var store: SettingFlags<StoreGroup>
    @OptionGroup var log: SettingFlags<LogGroup>

    private var flags: [String: String] {
        [data.values, network.values, content.values, http.values, store.values, log.values]
            .reduce([:]) { all, group in all.merging(group) { $1 } }
    }

    func validate() throws {
        guard dev || nodes == nil else { throw ValidationError("--nodes needs --dev") }
        guard dev || example == nil else { throw ValidationError("--example needs --dev") }
        guard nodes == nil || example == nil else {
            throw ValidationError("--nodes cannot be used with --example")
        }
        guard (1...DevDirectory.nodesMax).contains(nodes ?? 1) else {
            throw ValidationError("--nodes must be 1 to \(DevDirectory.nodesMax)")
        }
        guard !(dev && check) else { throw ValidationError("--check cannot be used with --dev") }
    }

    func run(postgres: StoreFactory?) async throws {
        try prepareProcess()
        let source = SettingsSource(file: settingsFile, flags: flags, postgres: postgres)
        for option in GivenSettings.overriddenOptions(in: CommandLine.arguments) {
            report("warning: \(option) is given more than once; only its last value is used")
        }
        var needsJoin: Bool = false
        do {
            let settings: Settings = try source.read()
            if showSettings { return print(settings.given.listing, terminator: "") }
            #if DEBUG
                if !check, !ChildProcess.isChild {
                    report("this build is unoptimised and slow; deploy one from tools/package")
                }
            #endif
            if dev {
                guard !settings.explicit.contains("store.url") else {
                    throw SettingsError("store.url cannot be used with --dev")
                }
                let layout: DevLayout? = example == .shop ? .shop : nodes.map(DevLayout.oneSite)
                return try await DevMesh(source: source, settings: settings).run(layout)
            }
            defer { needsJoin = settings.mesh.needsEnrolment }
            guard check else {
                let joined: Settings = try FirstJoin.joinIfNew(settings, from: source)
                return try await ServerProcess(source: source, settings: joined).run()
            }
            let remarks: [String] = try StartCheck(settings: settings).run()
            report(
                "the settings are valid\(source.file.map { " (\($0))" } ?? " (no configuration file)")"
            )
            remarks.forEach(report)
        } catch {
            report("\(error)")
            if !check, !showSettings,
                let launch = DeclaredSettings.fallback(after: error, from: source)
            {
                report("starting again without the declared settings that failed")
                return try ServerProcess.reexecute(with: launch)
            }
            // The codes 64 and 78 tell a service manager that restarting will not help.
            throw ExitCode(error is SettingsError ? 64 : needsJoin ? 78 : 1)
        }
    }

    private var settingsFile: String? {
        if let named = config ?? ProcessInfo.processInfo.environment["MESH_CONFIG"] { return named }
        let installed: String = "/etc/mesh/mesh.yaml"
        let applies: Bool = !dev && !ChildProcess.isChild
        return applies && FileManager.default.fileExists(atPath: installed) ? installed : nil
    }

    private func prepareProcess() throws {
        // A reload executes /proc/self/exe, after which the kernel would name the process "exe".
        try? SystemFile("/proc/self/comm", for: .write).write(Array("meshd".utf8))
        Allocator.configure()
        MemoryDumps.disable()
        if ServerProcess.isReloadable { ReloadSignal.postpone() }
        // Make new files private to their owner.
        umask(0o077)
        try ChildProcess.followParent()
    }
}

/// Writes a message to standard error, whatever the log level.
func report(_ text: String) {
    StandardStream.errors.write("meshd: \(text)\n".utf8)
}
