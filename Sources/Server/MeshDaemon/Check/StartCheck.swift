// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Mesh
import MeshCrypto
import MeshHTTP
import MeshSetup
import MeshStore
import MeshTLS

/// `meshd --check`: tries what a start needs, without disturbing a server that is running.
struct StartCheck {
    let settings: Settings

    private var directory: DataDirectory { settings.mesh.directory }

    /// Throws the first obstacle to a start. It may give up root, so the process must exit next.
    ///
    /// - Returns: remarks on how the check was made.
    func run() throws -> [String] {
        try Sodium.start()
        try checkListeners()
        var remarks: [String] = []
        if let user = try becomeOwner() { remarks.append("files were checked as the user \(user)") }
        if let tls = settings.api.tls, directory.isJoined || tls.key != directory.ticketTLS {
            do { _ = try ServerTLS(certificate: tls.certificate, key: tls.key) { _ in } } catch {
                throw SetupError("http.tls: \(error)")
            }
        }
        if settings.explicit.contains("content.directory") || directory.isJoined {
            try DirectoryCheck.requireWritable(
                settings.mesh.content.directory, setting: "content.directory")
        }
        return remarks + (try checkData())
    }

    private func checkListeners() throws {
        let listeners: [Listener] = Listener.all(in: settings)
        for (index, listener) in listeners.enumerated() {
            if let other = listeners[..<index].first(where: listener.collides) {
                throw SetupError(
                    "\(listener.setting) and \(other.setting) both use port \(listener.port)")
            }
            // If the running server has this port, test only the host: a restart frees the port.
            let isOwn: Bool = ServerClaim.exists(on: directory.path, port: listener.port)
            try (isOwn ? listener.on(port: 0) : listener).probe()
        }
    }

    private func checkData() throws -> [String] {
        if !directory.isJoined, let path = settings.joinTicket {
            _ = try FirstJoin.ticket(at: path)
            try DirectoryCheck.requireWritable(directory.path, setting: "data")
            if !settings.mesh.allowVolatile { try directory.checkFileSystem() }
            return ["the first start will join with \(path)"]
        }
        // Provisioning tools validate a settings file before the host joins, or on another host.
        guard directory.isJoined || settings.explicit.contains("data") else {
            return ["this host must join a mesh before it can start (meshctl init, meshctl join)"]
        }
        let keysAreElsewhere: Bool =
            settings.mesh.credentials == nil && !ChildProcess.isChild
            && ServerClaim.exists(on: directory.path)
            && !FileManager.default.fileExists(atPath: directory.path + "/node.key")
        try settings.store.check(settings.mesh, readsKeys: !keysAreElsewhere)
        return keysAreElsewhere
            ? ["the keys are not in \(directory.path) and were not checked"] : []
    }

    /// Switches from root to the data directory's owner, who may be unable to read some files.
    private func becomeOwner() throws -> String? {
        var status = stat()
        guard geteuid() == 0, stat(directory.path, &status) == 0, status.st_uid != 0,
            let user = getpwuid(status.st_uid)?.pointee
        else { return nil }
        let name = String(cString: user.pw_name)
        guard initgroups(name, user.pw_gid) == 0, setgid(user.pw_gid) == 0, setuid(user.pw_uid) == 0
        else { throw SetupError("cannot check as the user \(name)", errno: errno) }
        return name
    }
}
