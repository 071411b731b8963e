// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshReplication

/// Where the records are stored.
enum StoreGroup: SettingGroup {
    private static let defaults: StoreOptions = StoreOptions()

    static let settings: [Setting] = [
        .boolean(
            "store.volatile", traits: [.bareFlag],
            help: "Allow a data directory on a volatile file system, such as tmpfs."
        ) { $0.mesh.allowVolatile = $1 },
        .text(
            "store.url", traits: [.confidential],
            help: "Store records in PostgreSQL: postgresql://USER@HOST/DATABASE. Default: SQLite."
        ) { $0.database.url = $1 },
        .text("store.password.file", help: "A file with the password for store.url.") {
            $0.database.passwordFile = $1
        },
        .number(
            "store.number", default: defaults.number, format: .number(1...1_000_000),
            help: "This server's number among those that share a PostgreSQL database."
        ) { $0.database.number = $1 },
        .number(
            "store.lease", default: defaults.leaseSeconds, format: .number(2...300, "seconds"),
            help: "Seconds after which a standby takes over a PostgreSQL store ({range})."
        ) { $0.database.leaseSeconds = $1 },
        .number(
            "store.standbys",
            help:
                "Report a health issue if fewer standbys are running. Default: 1, once a standby has run."
        ) { $0.database.standbys = $1 },
        .number(
            "backup.max.age",
            help:
                "Report a health issue after this many hours without a backup; 0 for never. Default: 50 on a central server that is alone in its site or has had a backup, otherwise 0."
        ) { $0.mesh.backupMaxAge = UInt64($1) * 3600 },
        .number(
            "files.grace", default: 600,
            help: "Keep a replaced or deleted file for this many seconds, so that downloads finish."
        ) { $0.mesh.fileGrace = .seconds($1) },
    ]

    static func finish(_ settings: inout Settings) throws {
        let dependents: [String] = [
            "store.number", "store.lease", "store.password.file", "store.standbys",
        ]
        if settings.database.url == nil,
            let key = dependents.first(where: settings.explicit.contains)
        {
            throw SettingsError("\(key) requires store.url")
        }
        guard let url = settings.database.url else { return }
        guard let postgres = settings.postgres else {
            throw SettingsError(
                "store.url: this meshd was built without PostgreSQL; install the package holdfast-postgres, or build it with: swift build -c release --traits TLS,Postgres"
            )
        }
        do { settings.store = try postgres(url, settings.database) } catch {
            throw SettingsError("\(error)")
        }
    }
}
