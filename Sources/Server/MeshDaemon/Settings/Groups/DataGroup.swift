// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshHTTP
import MeshReplication

/// The settings for the data directory, and for the ticket file with which a server joins a mesh.
enum DataGroup: SettingGroup {
    static let defaultPath: String = "/var/lib/mesh"
    private static let socketName: String = "/admin.sock"
    /// The admin socket's path must fit the 103 bytes that NIO allows.
    private static let pathBytesMax: Int = 103 - socketName.utf8.count

    static let settings: [Setting] = [
        .text(
            "join.ticket",
            help: "A ticket file to join with on the first start. Ignored after that."
        ) { $0.joinTicket = $1 },
        .text("data", default: defaultPath, help: "The data directory.") { settings, path in
            guard (1...pathBytesMax).contains(path.utf8.count) else {
                throw SettingsError(
                    "data: the path must have 1 to \(pathBytesMax) bytes, because the admin socket is created in it"
                )
            }
            settings.mesh = MeshConfiguration(dataDirectory: path)
            settings.api = APIConfiguration(adminSocket: path + socketName)
            settings.api.renewalFile = path + "/tls-renewal.der"
        },
    ]
}
