// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshHTTP

/// How content releases are fetched, stored, activated and served.
enum ContentGroup: SettingGroup {
    private static let defaults: ContentSettings = ContentSettings(directory: "")

    static let settings: [Setting] = [
        .text(
            "content.directory", traits: [.perNode],
            help: "The directory for content releases. Default: content in the data directory."
        ) { $0.mesh.content.directory = $1 },
        .number(
            "content.keep", default: defaults.keep, in: 2...100, unit: "releases",
            help: "The number of releases to keep per channel ({range})."
        ) { $0.mesh.content.keep = $1 },
        .number(
            "content.patience", default: Int(defaults.peerTimeout.components.seconds),
            in: 0...86_400,
            unit: "seconds", traits: [.alias("content-activation-timeout")],
            help: "Seconds to wait for the site's other servers before activating a release."
        ) { $0.mesh.content.peerTimeout = .seconds($1) },
        .text(
            "content.probe",
            help: "A shell command that checks a release. Exit code 0 means healthy."
        ) { $0.mesh.content.probe = $1 },
        .number(
            "content.rate",
            help:
                "The limit for content downloads from other sites, in KiB/s. Default: 0 (unlimited)."
        ) { settings, rate in
            guard (0...10_000_000).contains(rate) else {
                throw SettingsError("content.rate must be 1 to 10000000 KiB/s, or 0 for unlimited")
            }
            settings.mesh.content.bytesPerSecond = rate == 0 ? nil : rate << 10
        },
        .text(
            "content.hours",
            help: "The daily window for content downloads from other sites, such as 22:00-06:00."
        ) { settings, window in
            let ends: [String] = window.split(separator: "-").map(String.init)
            guard ends.count == 2, ends.allSatisfy(isTimeOfDay), ends[0] != ends[1] else {
                throw SettingsError(
                    "content.hours: '\(window)' is not a time window, such as 22:00-06:00")
            }
            settings.mesh.content.hours = (ends[0], ends[1])
        },
        .number(
            "content.reserve", default: Int(defaults.reserve >> 20), in: 0...1_000_000, unit: "MiB",
            help: "The disk space in MiB that content must leave free for records."
        ) { $0.mesh.content.reserve = UInt64($1) << 20 },
        .boolean(
            "content.open", default: APIConfiguration(adminSocket: "").contentOpen,
            help: "Serve content without a token (true or false)."
        ) { $0.api.contentOpen = $1 },
        .text(
            "content.listen", traits: [.perNode],
            help: """
                Where browsers open published pages: auto (the API's port plus 10000), shared (the \
                API's port) or HOST:PORT. Default: auto, or shared in a mesh created by 0.3.0 or earlier.
                """
        ) { settings, text in
            settings.api.usesPagePort = ["auto": true, "shared": false][text]
            settings.api.contentListen = settings.api.usesPagePort == nil ? text : nil
        },
    ]

    private static func isTimeOfDay(_ text: String) -> Bool {
        let parts: [UInt8] = text.split(separator: ":").compactMap { UInt8($0) }
        return text.utf8.count == 5 && parts.count == 2 && parts[0] < 24 && parts[1] < 60
    }
}
