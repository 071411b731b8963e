// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Dispatch
import FoundationEssentials
import Glibc
import MeshClient
import MeshProcess

struct UICommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ui", abstract: "Open a server's web console in a browser.",
        discussion: """
            Through an admin socket or an SSH context, this creates an operator token, prints a \
            link that signs in with it, and revokes it when you press Ctrl-C. An SSH context also \
            forwards a local port to the server. With a URL, sign in with your own token. \
            For a phone, use meshctl session pair.

            Examples:
              meshctl ui
              meshctl ui --context hq --read-only
            """)

    /// The token expires by itself, in case this command fails to revoke it.
    private static let tokenLifetime: TimeInterval = 12 * 3600

    @Flag(help: "Sign in with a token that can change nothing.") var readOnly = false
    @Flag(help: "Print the link without opening a browser.") var noBrowser = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        let host: String?
        switch try Target(connection) {
        case .url(let url, _): return try await open(url: url, client)
        case .context(_, let context):
            if let url = context.url { return try await open(url: url, client) }
            host = context.ssh
        case .socket, .installed, .development: host = nil
        }
        let address = try await Self.address(of: client, through: host)
        let stops = Self.stopSignals()
        let token = try await makeToken(client)
        let link = address + (token?.secret.map { "#token=\($0)" } ?? "")
        Console.line(link)
        let launcher = noBrowser ? nil : BrowserLauncher(link)
        Console.report("press Ctrl-C to end the session")
        for await _ in stops { break }
        launcher?.cleanUp()
        if let token { try await client.revokeToken(token.name) }
    }

    /// Opens the console without a token in the link, because browsers keep a history.
    private func open(url: String, _ client: NodeClient) async throws {
        _ = try await client.servers()
        var parts = URLComponents(string: url) ?? URLComponents()
        (parts.port, parts.path) = (parts.port ?? 7373, "/ui")
        let link = parts.string ?? url
        Console.line(link)
        if !noBrowser { BrowserLauncher.open(link) }
    }

    /// The console's URL as a browser on this host reaches it.
    private static func address(of client: NodeClient, through ssh: String?) async throws -> String
    {
        let caller: CallerView = try await client.caller()
        guard let url = caller.listenUrl?.split(separator: "://"), url.count == 2,
            let colon = url[1].lastIndex(of: ":")
        else { throw Failure("the server has no HTTP port; set http.listen") }
        let (host, port) = (String(url[1][..<colon]), url[1][colon...])
        let server: String = ["0.0.0.0": "127.0.0.1", "[::]": "[::1]"][host] ?? host
        let target: String = server + port
        let pages: String? = caller.pagePort.map { "\(server):\($0)" }
        let local = try ssh.map { try SSHTunnel.open(to: $0, address: target, pages: pages) }
        return "\(url[0])://\(local ?? target)/ui"
    }

    /// Returns nil if the server cannot store a token, so that the console still opens when the
    /// disk is full. It then asks for an existing token.
    private func makeToken(_ client: NodeClient) async throws -> TokenView? {
        let user = ProcessInfo.processInfo.userName.filter {
            $0.isASCII && ($0.isLetter || $0.isNumber)
        }.prefix(32)
        let right = readOnly ? "r" : "w"
        let expiry = Date().addingTimeInterval(Self.tokenLifetime).timeIntervalSince1970
        let wanted = TokenView(
            name: "ui-\(user.lowercased())-\(String(UInt32.random(in: 0...0xff_ffff), radix: 16))",
            allow: ["_operator:\(right)", "*:\(right)", "_sql"], expiresMs: UInt64(expiry * 1000))
        do { return try await client.makeToken(wanted) } catch let problem as Problem {
            Console.warn("sign in with a token of your own; none can be made: \(problem.detail)")
            return nil
        }
    }

    private static func stopSignals() -> AsyncStream<Void> {
        AsyncStream { continuation in
            for number in [SIGINT, SIGTERM, SIGHUP] {
                signal(number, SIG_IGN)
                let source = DispatchSource.makeSignalSource(signal: number)
                // The handler keeps its source alive until it has fired.
                source.setEventHandler {
                    continuation.yield()
                    source.cancel()
                }
                source.resume()
            }
        }
    }
}

/// Opens a link through a private file, because other users can read a program's arguments.
private struct BrowserLauncher {
    private let folder = FileManager.default.temporaryDirectory
        .appending(path: "meshctl-ui-\(UUID().uuidString)")

    init(_ link: String) {
        let page = folder.appending(path: "open.html")
        do {
            try FileManager.default.createDirectory(
                at: folder, withIntermediateDirectories: false,
                attributes: [.posixPermissions: 0o700])
            try Data("<meta http-equiv=\"refresh\" content=\"0;url=\(link)\">\n".utf8)
                .write(to: page)
            Self.open(page.absoluteString)
        } catch {
            Console.report("cannot write \(page.path); open the link yourself")
        }
    }

    func cleanUp() { FileManager.default.removeTemporary(folder.path) }

    /// Starts `$BROWSER` or `xdg-open` without waiting for it.
    static func open(_ url: String) {
        let script = """
            "${BROWSER:-xdg-open}" "$1" >/dev/null 2>&1 </dev/null ||
                echo 'meshctl: cannot start a browser; open the link yourself' >&2
            """
        do {
            _ = try Subprocess(
                "/bin/sh", arguments: ["sh", "-c", script, "sh", url],
                isolating: [.signals, .descriptors])
        } catch {
            Console.report("cannot start a browser; open the link yourself")
        }
    }
}
