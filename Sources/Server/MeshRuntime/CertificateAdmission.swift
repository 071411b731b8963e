// SPDX-License-Identifier: Apache-2.0

package import MeshEngine
package import MeshStore
package import MeshTrust

extension Input {
    /// Stores a certificate that an operator has approved, and returns the input that announces it
    /// to the engine.
    package static func admitting(_ certificate: Certificate, to store: StoreReader) throws -> Input
    {
        try store.certificates.add(certificate)
        return .knownNodes([KnownNode(certificate)])
    }
}
