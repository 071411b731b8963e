// SPDX-License-Identifier: Apache-2.0

/// Decides when a server deletes an uploaded copy of a file that no head refers to.
///
/// A copy consists of chunk records and a marker record, and a head is the record that publishes it
/// under the file's key. See the article `FileFormat`.
package struct OrphanedCopy: Sendable {
    /// Who wrote the copy's marker.
    package enum Writer: Sendable {
        /// This server, in the logs that it is still appending to.
        case thisGeneration
        /// This server may have been restored since, and lack a head that its peers have.
        case earlierGeneration
        case otherServer
        /// The server has left or was revoked.
        case formerServer
    }

    /// Other servers wait longer than the writer, so that usually only one writes tombstones.
    package static let takeoverFactor: Int = 6

    private let writer: Writer
    private let isUploadFinished: Bool

    package init(writer: Writer, isUploadFinished: Bool) {
        (self.writer, self.isUploadFinished) = (writer, isUploadFinished)
    }

    /// - Parameters:
    ///   - age: For how long this server has seen the copy without a head, on a monotonic clock.
    ///   - hasSynced: Whether this server has caught up with its peers within that time.
    package func isDue(age: Duration, grace: Duration, hasSynced: Bool) -> Bool {
        switch writer {
        case .thisGeneration: age >= grace
        case .earlierGeneration: age >= grace && (isUploadFinished || hasSynced)
        case .otherServer: age >= grace * Self.takeoverFactor && isUploadFinished
        case .formerServer: age >= grace * Self.takeoverFactor && (isUploadFinished || hasSynced)
        }
    }
}
