// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Glibc
import MeshAPI
import MeshIdentity

/// The servers that an operator asks, each by a name.
struct Contexts: Codable {
    struct Context: Codable {
        var url: String?
        var tokenFile: String?
        var authority: String?
        var ssh: String?
        var data: String?
        var keys: String?

        /// The admin socket on the host that ssh reaches.
        var remoteSocket: String { (data ?? "/var/lib/mesh") + "/admin.sock" }
    }

    /// The context that is always there: this host's own server.
    static let local = "local"

    var used: String?
    var all: [String: Context] = [:]

    private static var path: String {
        let environment = ProcessInfo.processInfo.environment
        let folder =
            environment["XDG_CONFIG_HOME"].flatMap { $0.hasPrefix("/") ? $0 : nil }
            ?? NSHomeDirectory() + "/.config"
        return folder + "/meshctl/contexts.json"
    }

    static func read() throws -> Contexts {
        guard FileManager.default.fileExists(atPath: path) else { return Contexts() }
        guard let bytes = FileManager.default.contents(atPath: path),
            let contexts = try? JSONDecoder().decode(Contexts.self, from: bytes)
        else { throw Failure("\(path) cannot be read; put it right, or remove it") }
        return contexts
    }

    func write() throws {
        let folder = (Self.path as NSString).deletingLastPathComponent
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        try DataDirectory.write(Array(try MeshJSON.encode(self)), to: Self.path, mode: 0o600)
    }
}

/// Names the servers that an operator asks.
struct ContextCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Names the servers that you ask: one mesh, or several.",
        discussion: """
            For example, from a laptop that may log in at hq1:

                meshctl context add hq --ssh root@hq1
                meshctl context use hq
                meshctl sites

            --context NAME, or $MESH_CONTEXT, asks another once.
            """,
        subcommands: [Add.self, Use.self, ListAll.self, Remove.self])

    struct Add: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Adds a context, or changes it.")

        @Argument(help: "What you will call it.") var name: String
        @Option(help: "The server's API, http://HOST:PORT or https://HOST:PORT.") var url: String?
        @Option(help: "A file with the token for --url.") var tokenFile: String?
        @Option(help: "A file with the certificate (PEM) that signs that of an https:// server.")
        var authority: String?
        @Option(help: "A host that ssh reaches, as a user who may open its admin socket.")
        var ssh: String?
        @Option(help: "The data directory there; /var/lib/mesh if not given.") var data: String?
        @Option(help: "The key directory on this host, for commands that sign.") var keys: String?

        func validate() throws {
            guard name != Contexts.local, !name.isEmpty else {
                throw ValidationError("'\(name)' is this host's own server")
            }
            guard (url == nil) != (ssh == nil) else { throw ValidationError("--url or --ssh") }
            guard ssh == nil || (tokenFile == nil && authority == nil) else {
                throw ValidationError("--token-file and --authority belong to --url")
            }
            guard url == nil || data == nil else {
                throw ValidationError("--data belongs to --ssh")
            }
            if let ssh, ssh.isEmpty || ssh.hasPrefix("-") {
                throw ValidationError("'\(ssh)' is not a host")
            }
            if let url { _ = try Connection.http(url, nil, authority: nil, source: "--url") }
        }

        func run() throws {
            var contexts = try Contexts.read()
            contexts.all[name] = Contexts.Context(
                url: url, tokenFile: tokenFile.map(absolute), authority: authority.map(absolute),
                ssh: ssh, data: data, keys: keys.map(absolute))
            try contexts.write()
        }

        private func absolute(_ path: String) -> String {
            URL(fileURLWithPath: path).standardizedFileURL.path
        }
    }

    struct Use: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Has all commands ask one context; 'local' is this host's own server.")

        @Argument(help: "Its name.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard name == Contexts.local || contexts.all[name] != nil else {
                throw Failure("there is no context '\(name)'", code: 4)
            }
            contexts.used = name == Contexts.local ? nil : name
            try contexts.write()
        }
    }

    struct ListAll: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Shows all contexts; * marks the one in use.")

        func run() throws {
            let contexts = try Contexts.read()
            let used = contexts.used ?? Contexts.local
            let others = contexts.all.sorted { $0.key < $1.key }.map { name, context in
                [name == used ? "*" : "", name, context.url ?? "ssh \(context.ssh ?? "")"]
            }
            let local = [
                used == Contexts.local ? "*" : "", Contexts.local, "this host's own server",
            ]
            Console.table(["", "NAME", "SERVER"], [local] + others, noHeaders: false)
        }
    }

    struct Remove: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Forgets a context.")

        @Argument(help: "Its name.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard contexts.all.removeValue(forKey: name) != nil else {
                throw Failure("there is no context '\(name)'", code: 4)
            }
            if contexts.used == name { contexts.used = nil }
            try contexts.write()
        }
    }
}

/// A way to another host's admin socket, through ssh.
enum Tunnel {
    /// ssh ends with its standard input, however meshctl ends, and the shell removes what it made.
    private static let script = """
        trap '' INT
        ssh -o ExitOnForwardFailure=yes -L "$1/s:$3" -- "$2" 'echo ready; cat >/dev/null'
        rm -rf "$1"
        """

    /// - Returns: a socket of this host behind which the other's is.
    static func open(to host: String, socket: String) throws -> String {
        var template = Array("/tmp/meshctl-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else { throw Failure("/tmp cannot be written to") }
        let folder = String(
            decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        let output = try start(["sh", "-c", script, "sh", folder, host, socket])
        defer { close(output) }
        guard FileHandle(fileDescriptor: output).readData(ofLength: 6) == Data("ready\n".utf8)
        else {
            throw Failure("ssh does not reach \(host)", code: 69)
        }
        return folder + "/s"
    }

    /// Starts the shell with a standard input that stays open for as long as this program runs.
    ///
    /// Foundation's `Process` would put it behind the terminal, where ssh can ask for nothing.
    ///
    /// - Returns: what it says.
    private static func start(_ words: [String]) throws -> Int32 {
        var (input, output): ([Int32], [Int32]) = ([0, 0], [0, 0])
        guard pipe(&input) == 0, pipe(&output) == 0 else {
            throw Failure("no pipe: \(String(cString: strerror(errno)))")
        }
        defer { for end in [input[0], output[1]] { close(end) } }
        // The shell has no ends but its own.
        for end in input + output { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, input[0], STDIN_FILENO)
        posix_spawn_file_actions_adddup2(&actions, output[1], STDOUT_FILENO)
        let environment = ProcessInfo.processInfo.environment.map { "\($0)=\($1)" }
        let (arguments, variables) = (
            words.map { strdup($0) } + [nil], environment.map { strdup($0) } + [nil]
        )
        defer { for text in arguments + variables { free(text) } }
        var process: pid_t = 0
        let code = posix_spawn(&process, "/bin/sh", &actions, nil, arguments, variables)
        guard code == 0 else { throw Failure("/bin/sh: \(String(cString: strerror(code)))") }
        return output[0]
    }
}
