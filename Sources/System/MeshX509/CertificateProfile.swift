// SPDX-License-Identifier: Apache-2.0

/// What a certificate allows the holder of its key to do.
package enum CertificateProfile: Hashable, Sendable {
    /// The holder serves these names and addresses.
    case server(NameSet)
    /// The holder signs server certificates within these constraints (a path length of 0).
    /// It includes the `hosts` in each.
    case issuer(NameSet, hosts: NameSet)
    /// The holder signs issuers too.
    case authority(NameSet)

    package var names: NameSet {
        switch self {
        case .server(let names), .issuer(let names, _), .authority(let names): names
        }
    }

    /// Whether addresses are constrained. BoringSSL's verifier, which NIOSSL uses, then rejects
    /// every certificate below that has an address.
    package var constrainsAddresses: Bool {
        if case .server = self { false } else { !names.networks.isEmpty }
    }

    /// The X.509 extensions in OpenSSL's syntax, which BoringSSL shares.
    package var extensions: [(name: String, value: String)] {
        var all: [String: String] = [
            "subjectKeyIdentifier": "hash", "authorityKeyIdentifier": "keyid",
            "extendedKeyUsage": "serverAuth", "keyUsage": "critical,keyCertSign,cRLSign",
        ]
        switch self {
        case .server:
            all["basicConstraints"] = "critical,CA:FALSE"
            all["keyUsage"] = "critical,digitalSignature"
            all["subjectAltName"] = names.subjectAltName
        case .issuer(_, let hosts):
            all["subjectAltName"] = hosts.subjectAltName
            all["basicConstraints"] = "critical,CA:TRUE,pathlen:0"
            // BoringSSL loads a key file only if its certificate allows digital signatures.
            all["keyUsage"] = "critical,digitalSignature,keyCertSign"
            all["nameConstraints"] = names.nameConstraints
        case .authority:
            all["basicConstraints"] = "critical,CA:TRUE,pathlen:1"
            all["nameConstraints"] = names == NameSet() ? nil : names.nameConstraints
            all["authorityKeyIdentifier"] = nil
            all["extendedKeyUsage"] = nil
        }
        return all.sorted { $0.key < $1.key }.map { (name: $0.key, value: $0.value) }
    }
}
