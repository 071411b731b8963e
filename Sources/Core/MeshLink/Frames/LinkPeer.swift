// SPDX-License-Identifier: Apache-2.0

package import MeshCrypto
package import MeshTrust

extension LinkMachine {
    /// The other end.
    package struct Peer: Sendable {
        /// Its certificate, verified up to the root.
        package var certificate: Certificate
        /// Its program's version.
        package let version: String
        /// The salt under which both ends compare short hashes.
        package let salt: Salt
        /// The epoch of the mesh's secret by which the link stands: later ones may be unknown to
        /// the peer, or others than here.
        package let epoch: UInt32
        /// The highest wire version that both ends support.
        package let wireVersion: UInt8

        /// Describes a peer to an engine that is run without links, as in a simulation.
        package init(
            certificate: Certificate, version: String, salt: Salt, epoch: UInt32 = 1,
            wireVersion: UInt8 = 1
        ) {
            self.wireVersion = wireVersion
            self.certificate = certificate
            self.version = version
            self.salt = salt
            self.epoch = epoch
        }
    }
}
