// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Named values that an operator sets for part of the fleet, such as its servers' settings.
///
/// A declaration replaces all earlier values of its topic and subject. Servers replicate every
/// topic, including those that they do not know.
package struct Declaration: Hashable, Sendable {
    /// The servers to which a declaration applies. Wider subjects sort first.
    package enum Subject: Hashable, Comparable, Sendable {
        case fleet
        case group(String)
        case site(String)
        case server(site: String, node: String)

        /// The subjects that include a server, in ascending precedence.
        package static func including(site: String, node: String, groups: [String]) -> [Subject] {
            [.fleet] + groups.sorted().map(Subject.group)
                + [.site(site), .server(site: site, node: node)]
        }

        fileprivate var fields: (tag: UInt8, names: [String]) {
            switch self {
            case .fleet: (0, [])
            case .group(let group): (1, [group])
            case .site(let site): (2, [site])
            case .server(let site, let node): (3, [site, node])
            }
        }
    }

    /// The limit on the encoded declaration.
    package static let byteCountMax: Int = 4096

    package let topic: String
    package let subject: Subject
    /// An empty dictionary clears the topic for the subject.
    package let values: [String: String]

    package init(topic: String, subject: Subject, values: [String: String]) {
        self.topic = topic
        self.subject = subject
        self.values = values
    }

    /// The allowlist entry by which a rotation of `root` shows that its signer saw declarations.
    /// Releases up to 0.3.0 cannot read them, and would leave them all out.
    package static func reviewMark(after root: RootDocument) -> Digest {
        Blake2b.hash(Array("MESH1 declarations".utf8) + root.shortHash)
    }

    /// Why the declaration cannot be signed; nil if it can.
    package var problem: String? {
        if let name = ([topic] + subject.fields.names).first(where: { !Name.isValid($0) }) {
            return "'\(name)' is not a valid name"
        }
        if let key = values.keys.sorted().first(where: { !Self.isValid(key: $0) }) {
            return "'\(key)' is not 1 to 255 printable ASCII characters"
        }
        let fits: Bool =
            values.values.allSatisfy { $0.utf8.count <= Self.byteCountMax }
            && encoded.count <= Self.byteCountMax
        return fits ? nil : "'\(topic)' of \(subject) exceeds \(Self.byteCountMax) bytes"
    }

    private static func isValid(key: String) -> Bool {
        (1...255).contains(key.utf8.count) && key.utf8.allSatisfy { (0x21...0x7E).contains($0) }
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.short(topic.utf8)
        writer.u8(subject.fields.tag)
        for name in subject.fields.names { writer.short(name.utf8) }
        writer.count(values.count)
        for (key, value) in values.sorted(by: { $0.key < $1.key }) {
            writer.short(key.utf8)
            writer.medium(Array(value.utf8))
        }
        return writer.bytes
    }

    init(from reader: inout WireReader) throws(WireError) {
        topic = try reader.name("topic")
        switch try reader.u8() {
        case 0: subject = .fleet
        case 1: subject = .group(try reader.name("group"))
        case 2: subject = .site(try reader.name("site"))
        case 3: subject = .server(site: try reader.name("site"), node: try reader.name("node"))
        default: throw .invalid("subject")
        }
        var values: [String: String] = [:]
        var previous: String = ""
        for _ in 0..<(try reader.count("values", limit: Self.byteCountMax)) {
            let key = String(decoding: try reader.short(), as: UTF8.self)
            let bytes: [UInt8] = try reader.medium("value", limit: Self.byteCountMax)
            guard Self.isValid(key: key), let value = String(validating: bytes, as: UTF8.self)
            else { throw .invalid("value") }
            guard previous < key else { throw .unordered("values") }
            values[key] = value
            previous = key
        }
        self.values = values
        guard encoded.count <= Self.byteCountMax else { throw .invalid("declaration size") }
    }
}

extension Declaration.Subject: CustomStringConvertible {
    package var description: String {
        switch self {
        case .fleet: "the fleet"
        case .group(let group): "group \(group)"
        case .site(let site): "site \(site)"
        case .server(let site, let node): "server \(site)/\(node)"
        }
    }
}
