// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// How to reach a broker, database or web server. Secrets are file names.
package struct Broker: Sendable {
    package struct Address: Equatable, Sendable {
        package let host: String
        package let port: Int
        /// Still percent-encoded, with the query.
        package let path: String

        /// `HOST:PORT`, with brackets around an IPv6 address.
        package var authority: String { (host.contains(":") ? "[\(host)]" : host) + ":\(port)" }
    }

    struct Schemes {
        static let http = Schemes(plain: ("http", 80), tls: ("https", 443))
        static let nats = Schemes(plain: ("nats", 4222), tls: ("tls", 4222))
        static let amqp = Schemes(plain: ("amqp", 5672), tls: ("amqps", 5671))
        static let mqtt = Schemes(plain: ("mqtt", 1883), tls: ("mqtts", 8883))
        static let kafka = Schemes(plain: ("kafka", 9092), tls: ("kafkas", 9093))

        let plain: (name: String, port: Int)
        let tls: (name: String, port: Int)
    }

    /// The servers to try in turn. There is at least one.
    package let addresses: [Address]
    package let usesTLS: Bool
    package let credentials: Credentials

    init(_ section: inout Section, schemes: Schemes) throws {
        let urls = try section.requiredList("url")
        let usesTLS = urls.contains { $0.hasPrefix("\(schemes.tls.name):") }
        let scheme = usesTLS ? schemes.tls : schemes.plain
        addresses = try urls.map { url in
            guard let parts = URLComponents(string: url), parts.scheme == scheme.name,
                let host = parts.host, !host.isEmpty, (1...65_535).contains(parts.port ?? 1)
            else {
                throw section.failure(
                    "url",
                    "must be \(schemes.plain.name)://HOST:PORT or \(schemes.tls.name)://HOST:PORT, "
                        + "with one scheme for all")
            }
            guard parts.user == nil, parts.password == nil else {
                throw section.failure("url", "must not contain credentials")
            }
            return Address(
                host: host.hasPrefix("[") ? String(host.dropFirst().dropLast()) : host,
                port: parts.port ?? scheme.port,
                path: parts.percentEncodedPath + (parts.percentEncodedQuery.map { "?\($0)" } ?? ""))
        }
        self.usesTLS = usesTLS
        credentials = try Credentials(&section)
        guard usesTLS || (credentials.caFile == nil && credentials.identity == nil) else {
            throw section.failure("url", "must be \(schemes.tls.name):// to use certificates")
        }
    }

    package func address(attempt: Int) -> Address { addresses[attempt % addresses.count] }
}

/// How the bridge authenticates itself, and how it verifies the server.
package struct Credentials: Sendable {
    package let username: String?
    package let passwordFile: String?
    package let caFile: String?
    package let identity: (certificate: String, key: String)?

    init(_ section: inout Section) throws {
        username = try section.text("username")
        passwordFile = try section.file("password_file")
        caFile = try section.file("ca_file")
        switch (try section.file("cert_file"), try section.file("key_file")) {
        case (let certificate?, let key?): identity = (certificate, key)
        case (nil, nil): identity = nil
        default: throw section.failure(nil, "cert_file and key_file must be set together")
        }
    }
}
