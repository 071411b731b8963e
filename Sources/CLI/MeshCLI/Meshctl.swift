// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshClient
internal import MeshIdentity
import MeshProcess
import MeshSetup

/// Runs `meshctl` with the arguments of this process.
package func runMeshctl() async { await Meshctl.main() }

/// The root of the administrator's commands.
///
/// A command reaches one server through `Connection` and prints through `Console`. Commands that
/// sign do so locally, with a `KeyDirectory`, after `KeyCheck` has compared it with the mesh. An
/// error becomes a `Failure`, which sets the exit code. Scripts rely on exit codes and on
/// `-o json`.
///
/// Each command states its name, because deriving them all by reflection slows every start.
struct Meshctl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshctl", abstract: "Manage a Holdfast mesh and its data.",
        usage: "meshctl [--context <name>] <subcommand>",
        discussion: """
            Uses this host's server, or the one given with --url or --context.
            Exit codes: 0 success, 1 error, 2 degraded, behind or partial, 3 blocked, 4 not found, 64 usage \
            error, 69 server unreachable or locked.
            """,
        version: "0.6.0",
        groupedSubcommands: [
            CommandGroup(
                name: "Everyday",
                subcommands: [
                    Peers.self, FleetCommand.self, Sites.self, Status.self, Ask.self,
                    UICommand.self, ContentCommand.self, List.self, Get.self, Put.self,
                ]),
            CommandGroup(
                name: "Setup",
                subcommands: [
                    Init.self, MeshCommand.self, TicketCommand.self, Join.self, Approve.self,
                ]),
            CommandGroup(
                name: "Data",
                subcommands: [
                    NamespaceCommand.self, Delete.self, FileCommand.self,
                    IncrementCommand.self,
                    PatchCommand.self, Watch.self, Conflicts.self, RightsCommand.self,
                    Import.self, Export.self, Erase.self, Erasures.self, LeaseCommand.self,
                ]),
            CommandGroup(
                name: "Query",
                subcommands: [
                    IndexCommand.self, QueryCommand.self, SQLCommand.self, StatementCommand.self,
                ]),
            CommandGroup(
                name: "Monitoring",
                subcommands: [
                    Check.self, Why.self, Discovery.self, Restart.self, SupportBundle.self,
                    DigestCommand.self, BridgeCommand.self, IncidentsCommand.self,
                ]),
            CommandGroup(
                name: "Maintenance",
                subcommands: [
                    Sync.self, BundleCommand.self, Replace.self, Leave.self, SiteCommand.self,
                    Migrate.self,
                ]),
            CommandGroup(name: "Backup", subcommands: [BackupCommand.self, RestoreCommand.self]),
            CommandGroup(
                name: "Rollout",
                subcommands: [GroupCommand.self, SeedsCommand.self, UpgradeCommand.self]),
            CommandGroup(name: "Scaling", subcommands: [PartitionCommand.self]),
            CommandGroup(
                name: "Security",
                subcommands: [
                    TokenCommand.self, SessionCommand.self, Revoke.self, TrustCommand.self,
                    KeysCommand.self,
                    Unlock.self,
                ]),
            CommandGroup(name: "Shell", subcommands: [ContextCommand.self, Completion.self]),
        ])

    /// ArgumentParser takes a flag of the root from anywhere before `--`.
    @Flag(help: "Accept any command's risks without being asked.") var yes: Bool = false

    func validate() { if yes { Consent.assume() } }

    /// Shows a terminal only the first screen of the help, which would otherwise scroll away.
    func run() throws {
        guard Console.isTerminal else { throw CleanExit.helpRequest() }
        let lines: [String] = Self.helpMessage().components(separatedBy: "\n")
        for line in lines.prefix(while: { !$0.hasPrefix("SETUP") }) { Console.line(line) }
        Console.line(
            "See 'meshctl help' for all commands, and 'meshctl help COMMAND' for examples.")
    }

    static func main() async {
        // Exit silently when the reader of a pipe, such as `head`, closes it.
        signal(SIGPIPE, SIG_DFL)
        MemoryDumps.disable()
        Allocator.configure()
        Glibc.exit(PartialResponses.exitCode(replacing: await runCommand()))
    }

    /// - Returns: the exit code that the command chose.
    private static func runCommand() async -> Int32 {
        do {
            var command = try Invocation(CommandLine.arguments.dropFirst()).parse()
            let check: KeyCheck? = try (command as? any KeyedCommand).flatMap(KeyCheck.init)
            try await check?.run()
            if var asynchronous = command as? any AsyncParsableCommand {
                try await asynchronous.run()
            } else {
                try command.run()
            }
            return 0
        } catch let code as ExitCode {
            return code.rawValue
        } catch {
            guard let failure = Failure(of: error) else { exit(withError: error) }
            Console.report(failure.message)
            return failure.code
        }
    }
}

/// A command's error message and exit code.
struct Failure: Error {
    let code: Int32
    let message: String

    init(_ message: String, code: Int32 = 1) {
        self.message = message
        self.code = code
    }

    static func message(of error: any Error) -> String { Failure(of: error)?.message ?? "\(error)" }

    /// Translates a known error. Returns nil for others, such as usage errors, which ArgumentParser
    /// reports.
    init?(of error: any Error) {
        switch error {
        case let problem as Problem where problem.code == ErrorCode.locked.rawValue:
            // A locked server is as unavailable as one that does not listen.
            self.init(problem.detail, code: 69)
        case let problem as Problem:
            self.init(
                problem.detail, code: problem.status == 404 ? 4 : problem.status == 507 ? 3 : 1)
        case ClientError.unreachable(let why) where why.hasPrefix("timed out waiting"):
            self.init(
                "\(why) (it may be busy, or waiting for a server that is offline; try a longer --timeout)",
                code: 69)
        case ClientError.unreachable(let why):
            self.init(
                "cannot reach the server: \(why) (check that meshd is running, or select a server with --data, --url or --context)",
                code: 69)
        case ClientError.noTLS(let why): self.init(why)
        case ClientError.unexpected(let why):
            self.init("unexpected response; check that the address is a Holdfast server: \(why)")
        case let error as SetupError: self.init(error.description)
        case let failure as Failure: self = failure
        case let error as SystemError:
            let reason: String =
                error.isMissingFile ? "is missing" : "cannot be used: \(error.cause)"
            self.init("\(error.subject) \(reason)")
        case let error as CocoaError:
            guard let file = error.filePath ?? error.url?.path else { return nil }
            let isMissing = [.fileNoSuchFile, .fileReadNoSuchFile].contains(error.code)
            self.init(
                "\(file) \(isMissing ? "is missing" : "cannot be used: \(causeOfFileError(error))")"
            )
        default: return nil
        }
    }
}
