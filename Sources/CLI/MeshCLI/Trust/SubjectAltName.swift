// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshCore
import MeshX509

/// A validated host name or IP address at which clients or servers reach a server.
struct SubjectAltName {
    let names: NameSet

    init?(_ text: String) {
        guard !text.contains("/"), let names = NameSet([text]) else { return nil }
        self.names = names
    }
}

extension Address {
    /// Parses a seed. Unlike a certificate, a resolver also takes an IPv6 address with its
    /// interface, and a name with underscores or a final dot.
    init(seed text: String) throws {
        guard let address = Address(text) else {
            throw ValidationError("'\(text)' is not HOST:PORT")
        }
        let bare: String = address.bareHost
        var host: String = bare.contains(":") ? String(bare.prefix { $0 != "%" }) : bare
        if host.hasSuffix(".") { host.removeLast() }
        guard SubjectAltName(host.replacing("_", with: "-")) != nil else {
            throw ValidationError("'\(bare)' is not a host name or an IP address")
        }
        self = address
    }
}
