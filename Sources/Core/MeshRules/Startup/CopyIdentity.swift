// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Distinguishes a plain restart from a start on a copied or restored database.
///
/// The difference matters for bounded counters, from which each server may subtract only an
/// allotted amount. A copied database may lack the latest subtractions. A server that trusted the
/// copy could spend the same allotment twice.
package struct CopyIdentity: Sendable {
    /// A placeholder that is stored while the server catches up with its peers. The placeholder
    /// matches no identity, so a server that restarts in the meantime catches up again.
    package static let unconfirmed: [UInt8] = [0]

    private let copyID: UInt64
    private let certificateHash: [UInt8]
    private let isNewOrRestored: Bool

    /// - Parameter copyID: A value from the storage backend that changes if the database is copied.
    package init(copyID: UInt64, certificate: [UInt8], isNewOrRestored: Bool) {
        self.copyID = copyID
        certificateHash = Blake2b.hash(certificate).array
        self.isNewOrRestored = isNewOrRestored
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(certificateHash)
        writer.u64(copyID)
        writer.u8(isNewOrRestored ? 1 : 0)
        return writer.bytes
    }

    /// Whether this is the same database that the last process used.
    ///
    /// - Parameter stored: That process's `encoded` identity; nil if it ran 0.3.0 or earlier.
    package func isSameDatabase(_ stored: [UInt8]?) -> Bool {
        guard let stored else { return !isNewOrRestored }
        let current: [UInt8] = encoded
        // The last byte is `isNewOrRestored`. A change from false to true indicates a restore.
        guard stored.count == current.count, !isNewOrRestored || stored.last == current.last else {
            return false
        }
        // The other bytes are the certificate's hash and the copy ID.
        if stored.dropLast() == current.dropLast() { return true }
        // A copy ID may include the certificate file's change time, to detect copied files. So a
        // different ID is expected if an approval or enrolment has replaced the certificate.
        return !isNewOrRestored && !stored.starts(with: certificateHash)
    }
}
