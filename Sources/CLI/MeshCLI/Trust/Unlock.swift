// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Unlock: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unlock", abstract: "Give a locked, encrypted server its escrowed key.",
        discussion: """
            A server that joined with --encrypted fetches its key from another server \
            at every start. A server on the same LAN supplies it automatically. A central server \
            supplies it only after this command, because a stolen server could connect from \
            anywhere. First confirm with someone on site that the server is there. If it was \
            stolen, run 'meshctl revoke' instead.

            Run this against a server that holds the key and that the locked server can reach. \
            'meshctl peers' on that server lists the locked servers that are waiting.

            If the site is offline, use the phone. The locked server shows a challenge on its page \
            /unlock and in 'meshctl status'. At the centre, --challenge prints a one-time code, \
            which someone on site types into that page or passes to --code. A thief can read the \
            challenge too, so call the site back on a number that you know.

            Examples:
              meshctl unlock shop1/a
              meshctl unlock shop1/a --challenge 003363-010046-211755
              meshctl unlock --code -
            """)

    @Argument(help: "The server: NAME, SITE/NAME or its ID. Required except with --code.")
    var server: String?
    @Option(
        help:
            "The host that may receive the key. Required if requests come from several hosts, which means that one has a copy of the disk."
    )
    var from: String?
    @Option(repeating: "the server's name") var consent: Consent
    @Option(help: "Print the one-time code for this challenge of the locked server.")
    var challenge: String?
    @Option(
        help:
            "Unlock the connected server with this one-time code; '-' reads a line from standard input."
    )
    var code: String?
    @OptionGroup var connection: Connection

    func validate() throws {
        if code != nil {
            guard server == nil, challenge == nil, from == nil, consent.name == nil else {
                throw ValidationError(
                    "--code unlocks the connected server, so it takes no server name, --challenge, --from or --confirm"
                )
            }
        } else if server == nil {
            throw ValidationError("name the server to unlock, or give --code")
        } else if challenge != nil, from != nil {
            throw ValidationError("--from does not apply to --challenge: a code works on any host")
        }
    }

    func run() async throws {
        let client = try connection.client()
        if let code { try await submit(code, to: client) }
        if let server { try await authoriseUnlock(server, at: client) }
    }

    private func submit(_ code: String, to client: NodeClient) async throws {
        if code == "-", Console.isInteractive {
            Console.report("type the code, then press Enter")
        }
        guard let text: String = code == "-" ? readLine() : code else {
            throw Failure("standard input has no code")
        }
        do {
            let view: LockView = try await client.unlock(code: text)
            Console.line("\(view.site)/\(view.node) is unlocked and is starting")
        } catch let problem as Problem where problem.status == 404 || problem.status == 401 {
            // Only a locked server has the route, and it asks for no token.
            throw Failure("the connected server is not locked")
        }
    }

    /// Warns if the server seems to be up. That is no error, as a power cut is noticed late.
    private func warnIfRunning(_ server: String, at client: NodeClient) async {
        let peers: [PeerView]
        do { peers = try await client.quiet.peers().peers } catch {
            return Console.warn("cannot check whether \(server) is running")
        }
        for peer in peers where peer.state == .alive {
            let name: String = "\(peer.site)/\(peer.node)"
            guard
                server == name || server == peer.node
                    || (server.count >= 8 && peer.id.hasPrefix(server))
            else { continue }
            Console.warn(
                "\(name) seems to be running, so this challenge may come from a copy of its disk")
        }
    }

    private func authoriseUnlock(_ server: String, at client: NodeClient) async throws {
        let name = server.split(separator: "/").last.map(String.init) ?? server
        if challenge != nil { await warnIfRunning(server, at: client) }
        try consent.require(
            ["anyone with the disk of \(server) will be able to read it"], naming: name)
        if let challenge {
            Console.line(try await client.unlockCode(for: server, challenge: challenge))
            return Console.report(
                "read this code only to someone who you know is at the site; it works once")
        }
        let view = try await client.unlock(server, from: from)
        Console.report(
            "\(view.site)/\(view.node) at \(view.host) may fetch its key once within \(Console.age(view.holdsSeconds))"
        )
    }
}
