// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshCore
import MeshX509

/// A validated host name or IP address at which clients or servers reach a server.
struct SubjectAltName {
    let names: NameSet

    init?(_ text: String) {
        guard !text.contains("/"), let names = NameSet([text]) else { return nil }
        self.names = names
    }

    /// Whether a text is a name such as `store.101`. It may resolve, but rustls rejects it.
    static func endsInNumber(_ text: String) -> Bool {
        text.contains(where: \.isLetter) && text.last?.isNumber == true && !NameSet.isDomain(text)
            && NameSet.isDomain(text + "a")
    }
}

extension Address {
    /// Parses a seed. Unlike a certificate, a resolver also takes an IPv6 address with its
    /// interface, and a name with underscores or a final dot or number.
    init(seed text: String) throws {
        guard let address = Address(text) else {
            throw ValidationError("'\(text)' is not HOST:PORT")
        }
        let bare: String = address.bareHost
        var host: String = bare.contains(":") ? String(bare.prefix { $0 != "%" }) : bare
        if host.hasSuffix(".") { host.removeLast() }
        host = host.replacing("_", with: "-")
        let isHost: Bool = SubjectAltName(host) != nil || SubjectAltName.endsInNumber(host)
        guard isHost || address.legacyIPv4 != nil else {
            throw ValidationError("'\(bare)' is not a host name or an IP address")
        }
        self = address
    }

    /// The address that a resolver reads from a host such as `10.2.11` or `10.2.0.011` (octal).
    var legacyIPv4: String? {
        var address = in_addr()
        guard inet_aton(bareHost, &address) != 0 else { return nil }
        return withUnsafeBytes(of: address) { $0.map { "\($0)" }.joined(separator: ".") }
    }
}
