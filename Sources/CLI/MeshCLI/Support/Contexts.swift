// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshAPI
import MeshBasics
import MeshIdentity
import MeshProcess
import Synchronization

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
            ?? URL.homeDirectory.path + "/.config"
        return folder + "/meshctl/contexts.json"
    }

    static func read() throws -> Contexts {
        guard FileManager.default.fileExists(atPath: path) else { return Contexts() }
        guard let bytes = FileManager.default.contents(atPath: path),
            let contexts = try? JSONDecoder().decode(Contexts.self, from: bytes)
        else { throw Failure("\(path) is unreadable or malformed; fix it or remove it") }
        return contexts
    }

    func write() throws {
        let folder = DataDirectory.folder(of: Self.path)
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        try DataDirectory.write(Array(try MeshJSON.encode(self)), to: Self.path, mode: 0o600)
    }
}

/// Names the servers that an operator asks.
struct ContextCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Manage saved connections to servers.",
        discussion: """
            Use --context NAME or $MESH_CONTEXT to select a context for one command.

            Examples, on a laptop with SSH access to hq1:
              meshctl context add hq --ssh root@hq1
              meshctl context use hq
              meshctl context list
            """,
        subcommands: [Add.self, Use.self, ListAll.self, Remove.self])

    struct Add: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Add or replace a context.")

        @Argument(help: "The name of the context.") var name: String
        @Option(help: "The URL of the server: http://HOST:PORT or https://HOST:PORT.")
        var url: String?
        @Option(help: "A file that contains the API token for --url.") var tokenFile: String?
        @Option(
            name: [.customLong("ca-file"), .long],
            help: "The CA certificate (PEM file) to trust for an https:// URL.")
        var authority: String?
        @Option(help: "An SSH destination, [USER@]HOST. The user needs access to the admin socket.")
        var ssh: String?
        @Option(help: "The data directory on the SSH host. Default: /var/lib/mesh.")
        var data: String?
        @Option(help: "The key directory on this host, for commands that sign.") var keys: String?

        func validate() throws {
            guard name != Contexts.local, !name.isEmpty else {
                throw ValidationError(
                    "'\(name)' cannot name a context: the name must not be empty, and 'local' is reserved for this host's server"
                )
            }
            guard (url == nil) != (ssh == nil) else {
                throw ValidationError("give either --url or --ssh")
            }
            guard ssh == nil || (tokenFile == nil && authority == nil) else {
                throw ValidationError("--token-file and --ca-file (--authority) need --url")
            }
            guard url == nil || data == nil else {
                throw ValidationError("--data needs --ssh")
            }
            if let ssh, ssh.isEmpty || ssh.hasPrefix("-") {
                throw ValidationError("invalid SSH destination '\(ssh)'; expected [USER@]HOST")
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
            commandName: "use", abstract: "Set the default context ('local' is this host's server)."
        )

        @Argument(help: "The name of the context.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard name == Contexts.local || contexts.all[name] != nil else {
                throw Failure("unknown context '\(name)' (run: meshctl context list)", code: 4)
            }
            contexts.used = name == Contexts.local ? nil : name
            try contexts.write()
        }
    }

    struct ListAll: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List contexts; * marks the default.")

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
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove a context.")

        @Argument(help: "The name of the context.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard contexts.all.removeValue(forKey: name) != nil else {
                throw Failure("unknown context '\(name)' (run: meshctl context list)", code: 4)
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
        ssh -o ExitOnForwardFailure=yes -L "$3" -- "$2" 'echo ready; cat >/dev/null'
        rm -rf "$1"
        """

    /// The local end of each open tunnel, so that a command logs in to a host only once.
    private static let sockets: Mutex<[[String]: String]> = Mutex([:])

    /// - Returns: a socket of this host behind which the other's is.
    static func open(to host: String, socket: String) throws -> String {
        if let local = sockets.withLock({ $0[[host, socket]] }) { return local }
        let local: String = try open(to: host) { folder in "\(folder)/s:\(socket)" } + "/s"
        sockets.withLock { $0[[host, socket]] = local }
        return local
    }

    /// Forwards a free loopback port to a `HOST:PORT` that the other host reaches.
    ///
    /// - Returns: the local `HOST:PORT`.
    static func open(to host: String, address: String) throws -> String {
        let local = "127.0.0.1:\(try freePort())"
        _ = try open(to: host) { _ in "\(local):\(address)" }
        return local
    }

    private static func freePort() throws -> UInt16 {
        let probe = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(probe) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(probe, $0, length) == 0 && getsockname(probe, $0, &length) == 0
            }
        }
        guard isBound else { throw Failure("cannot find a free local port for the SSH tunnel") }
        return UInt16(bigEndian: address.sin_port)
    }

    /// - Parameter forwarding: makes the argument of `ssh -L` from a private directory.
    /// - Returns: that directory.
    private static func open(to host: String, forwarding: (String) -> String) throws -> String {
        var template = Array("/tmp/meshctl-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw Failure("cannot create a directory in /tmp for the SSH tunnel")
        }
        let folder = String(
            decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        let output = try start(["sh", "-c", script, "sh", folder, host, forwarding(folder)])
        guard try output.read(upTo: 6) == Array("ready\n".utf8) else {
            throw Failure(
                "cannot open an SSH tunnel to \(host); check that you can log in there with ssh",
                code: 69)
        }
        return folder
    }

    /// Starts the shell with a standard input that stays open for as long as this program runs.
    ///
    /// It stays in this process group, so that ssh can ask questions at the terminal.
    ///
    /// - Returns: its standard output.
    private static func start(_ words: [String]) throws -> SystemFile {
        let (input, output) = try (Subprocess.pipe(), Subprocess.pipe())
        _ = try Subprocess(
            "/bin/sh", arguments: words,
            streams: [STDIN_FILENO: input.reader, STDOUT_FILENO: output.writer])
        _ = Unmanaged.passRetained(input.writer)
        return output.reader
    }
}
