// SPDX-License-Identifier: Apache-2.0

/// What a server did with a bundle.
package struct BundleImportView: Codable, Sendable {
    package var v: Int = meshAPIVersion
    /// The server that wrote the bundle, as `SITE/NAME`.
    package var writer: String?
    /// The number of new records, without those of built-in namespaces.
    package var records: Int = 0
    package var systemRecords: Int = 0
    /// The number of releases whose files the bundle has completed.
    package var releases: Int = 0
    /// What the server has not stored or still waits for, each with its cause.
    package var problems: [String] = []
    /// A root document in hexadecimal. If it is set, the server needs it first and stored nothing.
    package var root: String?

    package init() {}
}
