// SPDX-License-Identifier: Apache-2.0

/// The PostgreSQL sources of a file that have the same URL and credentials.
package struct SourceLogin: Sendable {
    package struct Source: Sendable {
        package let name: String
        package let settings: PostgresSourceSettings
        package let mapping: Mapping
    }

    package private(set) var sources: [Source]

    /// The source that represents the group in checks of the server.
    package var first: Source { sources[0] }

    package static func all(in sources: [SourceSettings]) -> [SourceLogin] {
        var logins: [SourceLogin] = []
        for source in sources {
            guard case .postgres(let settings) = source.target else { continue }
            let member = Source(name: source.name, settings: settings, mapping: source.mapping)
            let index: Int? = logins.firstIndex { $0.first.settings.endpoint == settings.endpoint }
            if let index {
                logins[index].sources.append(member)
            } else {
                logins.append(SourceLogin(sources: [member]))
            }
        }
        return logins
    }
}

extension PostgresSourceSettings {
    /// The settings with which the source connects.
    package var endpoint: [String?] {
        [
            url, credentials.username, credentials.passwordFile, credentials.caFile,
            credentials.identity?.certificate, credentials.identity?.key,
        ]
    }
}
