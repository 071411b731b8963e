// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Tells a plain restart from a start on a database that may lack sales.
package struct CopyIdentity: Sendable {
    /// No start continues this.
    package static let unconfirmed: [UInt8] = [0]

    private let copyID: UInt64
    private let certificate: [UInt8]
    private let isRefilling: Bool

    /// - Parameter isRefilling: Whether the database is marked as new or restored.
    package init(copyID: UInt64, certificate: [UInt8], isRefilling: Bool) {
        self.copyID = copyID
        self.certificate = Blake2b.hash(certificate).array
        self.isRefilling = isRefilling
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(certificate)
        writer.u64(copyID)
        writer.u8(isRefilling ? 1 : 0)
        return writer.bytes
    }

    /// - Parameter stored: What the last process left; nil after release 0.3.0 or earlier.
    package func continues(_ stored: [UInt8]?) -> Bool {
        guard let stored else { return !isRefilling }
        let own: [UInt8] = encoded
        guard stored.count == own.count, !isRefilling || stored.last == own.last else {
            return false
        }
        if stored.dropLast() == own.dropLast() { return true }
        // An approval or a new enrolment rewrites the certificate, which changes the copy ID too.
        return !isRefilling && !stored.starts(with: certificate)
    }
}
