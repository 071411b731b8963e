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
            "content.keep", default: defaults.keep,
            help: "The number of releases to keep per channel ({range})."
        ) { $0.mesh.content.keep = $1 },
        .number(
            "content.patience", default: Int(defaults.peerTimeout.components.seconds),
            traits: [.alias("content-activation-timeout")],
            help: "Seconds to wait for the site's other servers before activating a release."
        ) { $0.mesh.content.peerTimeout = .seconds($1) },
        .text(
            "content.probe", traits: [.confidential],
            help: "A shell command that checks a release. Exit code 0 means healthy."
        ) { $0.mesh.content.probe = $1 },
        .number(
            "content.rate",
            help:
                "The limit for content downloads from other sites, in KiB/s. Default: 0 (unlimited)."
        ) { settings, rate in
            settings.mesh.content.bytesPerSecond = rate == 0 ? nil : rate << 10
        },
        .text(
            "content.hours",
            help: "The daily window for content downloads from other sites, such as 22:00-06:00."
        ) { settings, window in
            let ends: [String] = window.split(separator: "-").map(String.init)
            settings.mesh.content.hours = (ends[0], ends[1])
        },
        .number(
            "content.reserve", default: Int(defaults.reserve >> 20),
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
}
