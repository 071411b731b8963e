// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshClient
import MeshProcess
import Synchronization

/// Forwards a local socket or port to another host through `ssh -L`.
enum SSHTunnel {
    /// However meshctl exits, ssh's standard input closes. ssh then exits, and the shell cleans up.
    private static let script = """
        trap '' INT
        ssh -o ExitOnForwardFailure=yes -L "$3" ${4:+-L "$4"} -- "$2" 'echo ready; cat >/dev/null'
        rm -rf "$1"
        """

    private static let portAttemptsMax: Int = 16

    /// The local end of each open tunnel, so that a command logs in to a host only once.
    private static let sockets: Mutex<[[String]: String]> = Mutex([:])

    /// - Returns: the path of a local socket that forwards to the remote one.
    static func open(to host: String, socket: String) throws -> String {
        if let local = sockets.withLock({ $0[[host, socket]] }) { return local }
        let local: String = try open(to: host) { folder in ["\(folder)/s:\(socket)"] } + "/s"
        sockets.withLock { $0[[host, socket]] = local }
        return local
    }

    /// Forwards a free loopback port to a `HOST:PORT` that the other host reaches.
    ///
    /// - Parameter pages: the server's page port, to which the local port's page port then leads.
    /// - Returns: the local `HOST:PORT`.
    static func open(to host: String, address: String, pages: String?) throws -> String {
        for _ in 0..<portAttemptsMax {
            guard let port = freePort(), let pagePort = freePort(PagePort.of(apiPort: port)) else {
                continue
            }
            let local: String = "127.0.0.1:\(port)"
            var forwardings: [String] = ["\(local):\(address)"]
            if let pages { forwardings.append("127.0.0.1:\(pagePort):\(pages)") }
            _ = try open(to: host) { _ in forwardings }
            return local
        }
        throw Failure("cannot find a free local port for the SSH tunnel")
    }

    /// The wanted port if it is free; 0 asks for any.
    private static func freePort(_ wanted: UInt16 = 0) -> UInt16? {
        let probe = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(probe) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = wanted.bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(probe, $0, length) == 0 && getsockname(probe, $0, &length) == 0
            }
        }
        return isBound ? UInt16(bigEndian: address.sin_port) : nil
    }

    /// - Parameter forwarding: makes one or two arguments of `ssh -L` from a private directory.
    /// - Returns: that directory.
    private static func open(to host: String, forwarding: (String) -> [String]) throws -> String {
        var template = Array("/tmp/meshctl-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw Failure("cannot create a directory in /tmp for the SSH tunnel")
        }
        let folder = String(
            decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        let output = try start(["sh", "-c", script, "sh", folder, host] + forwarding(folder))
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
    private static func start(_ arguments: [String]) throws -> SystemFile {
        let (input, output) = try (Subprocess.pipe(), Subprocess.pipe())
        _ = try Subprocess(
            "/bin/sh", arguments: arguments,
            streams: [STDIN_FILENO: input.reader, STDOUT_FILENO: output.writer])
        _ = Unmanaged.passRetained(input.writer)
        return output.reader
    }
}
