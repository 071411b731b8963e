// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A DNS name, compared case-insensitively (RFC 1035, §2.3.3).
package struct DNSName: Hashable, Sendable {
    /// The labels in their original case, with the top-level domain last.
    package let labels: [String]
    private let folded: [String]

    /// Joins labels of 1 to 63 bytes each.
    package init(_ labels: [String]) {
        precondition(labels.allSatisfy { (1...63).contains($0.utf8.count) }, "our own names")
        self.init(read: labels)
    }

    fileprivate init(read labels: [String]) {
        self.labels = labels
        folded = labels.map { $0.lowercased() }
    }

    /// Parses a name such as `_holdfast._tcp.local`.
    package init(dotted text: String) { self.init(text.split(separator: ".").map(String.init)) }

    package static func == (lhs: DNSName, rhs: DNSName) -> Bool { lhs.folded == rhs.folded }

    package func hash(into hasher: inout Hasher) { hasher.combine(folded) }
}

/// The data of a resource record (RFC 1035, RFC 2782, RFC 3596).
package enum DNSData: Hashable, Sendable {
    /// PTR: another name, such as an instance of a service type.
    case pointer(DNSName)
    /// SRV: the host and port of a service.
    case service(host: DNSName, port: UInt16)
    /// TXT: `key=value` attributes of a service.
    case texts([String])
    case address(IPAddress)

    fileprivate var type: DNSType {
        switch self {
        case .pointer: .pointer
        case .service: .service
        case .texts: .texts
        case .address(let address): address.bytes.count == 4 ? .v4 : .v6
        }
    }

    fileprivate var encoded: [UInt8] {
        switch self {
        case .pointer(let name): return name.encoded
        // The four zero bytes are the SRV record's priority and weight.
        case .service(let host, let port): return [0, 0, 0, 0] + port.bytes + host.encoded
        case .texts(let texts):
            return texts.flatMap { [UInt8(clamping: $0.utf8.count)] + Array($0.utf8.prefix(255)) }
        case .address(let address): return address.bytes
        }
    }
}

/// The supported record types: A, PTR, TXT, AAAA, SRV and the wildcard.
package enum DNSType: UInt16, Sendable {
    case v4 = 1
    case pointer = 12
    case texts = 16
    case v6 = 28
    case service = 33
    case any = 255
}

/// A resource record that this server publishes.
package struct DNSRecord: Hashable, Sendable {
    package let name: DNSName
    package let data: DNSData
    /// The time to live, in seconds.
    package var ttl: UInt32

    func answers(_ question: DNSQuery.Question) -> Bool {
        question.name == name && (question.type == .any || question.type == data.type)
    }
}

/// A multicast DNS query (RFC 6762).
package struct DNSQuery: Sendable {
    /// At most this many questions, and as many known answers, are parsed from one message.
    static let countMax = 64

    package struct Question: Sendable {
        let name: DNSName
        /// Nil for an unsupported type.
        let type: DNSType?
        /// The encoded question, which a unicast response repeats.
        fileprivate let bytes: [UInt8]
    }

    let id: UInt16
    let questions: [Question]
    /// The PTR records that the querier has cached, with their remaining time to live.
    let knownAnswers: [(name: DNSName, target: DNSName, seconds: UInt32)]

    /// A cheap check of the QR bit, because most received messages are other hosts' responses.
    package static func isQuery(_ bytes: [UInt8]) -> Bool {
        bytes.count > 12 && bytes[2] & 0x80 == 0
    }

    /// Returns nil if the message is malformed or is not a standard query.
    package init?(decoding bytes: [UInt8]) {
        var reader = DNSReader(bytes: bytes)
        // The mask 0xf800 selects the QR bit and the opcode, which are zero in a standard query.
        guard let id = reader.u16(), let flags = reader.u16(), flags & 0xf800 == 0,
            let questionCount = reader.u16(), let answerCount = reader.u16(), reader.skip(4)
        else { return nil }
        var questions: [Question] = []
        for _ in 0..<min(Int(questionCount), Self.countMax) {
            guard let name = reader.name(), let type = reader.u16(), reader.u16() != nil else {
                return nil
            }
            questions.append(
                Question(
                    name: name, type: DNSType(rawValue: type),
                    bytes: name.encoded + type.bytes + [0, 1]))
        }
        var knownAnswers: [(DNSName, DNSName, UInt32)] = []
        for _ in 0..<min(Int(answerCount), Self.countMax) {
            guard let name = reader.name(), let type = reader.u16(), reader.skip(2),
                let high = reader.u16(), let low = reader.u16(), let length = reader.u16()
            else { break }
            let end = reader.offset + Int(length)
            if type == DNSType.pointer.rawValue, let target = reader.name() {
                knownAnswers.append((name, target, UInt32(high) << 16 | UInt32(low)))
            }
            guard reader.move(to: end) else { break }
        }
        (self.id, self.questions, self.knownAnswers) = (id, questions, knownAnswers)
    }
}

/// Encodes responses and unsolicited announcements.
package enum DNSResponse {
    /// The size limit of a unicast response.
    package static let byteCountMax = 512

    package static func encode(_ answers: [DNSRecord], additional: [DNSRecord] = []) -> [UInt8] {
        encode(id: 0, questions: [], answers, additional)
    }

    /// Encodes a legacy unicast response (RFC 6762, §6.7).
    ///
    /// Records beyond 512 bytes are omitted: additional records first, and then answers, which sets
    /// the truncation bit (RFC 2181, §9).
    package static func encode(
        to query: DNSQuery, _ answers: [DNSRecord], additional: [DNSRecord]
    ) -> [UInt8] {
        func cappingTTL(_ records: [DNSRecord]) -> [DNSRecord] {
            records.map { DNSRecord(name: $0.name, data: $0.data, ttl: min($0.ttl, 10)) }
        }
        var (included, additional) = (cappingTTL(answers), cappingTTL(additional))
        while true {
            var bytes = encode(
                id: query.id, questions: query.questions.map(\.bytes), included, additional)
            if included.count < answers.count { bytes[2] |= 0x02 }
            if bytes.count <= byteCountMax || included.isEmpty { return bytes }
            if additional.popLast() == nil { included.removeLast() }
        }
    }

    private static func encode(
        id: UInt16, questions: [[UInt8]], _ answers: [DNSRecord], _ additional: [DNSRecord]
    ) -> [UInt8] {
        let counts = [questions.count, answers.count, 0, additional.count].map {
            UInt16(clamping: $0)
        }
        // The flags 0x8400 mark an authoritative response, and `[0, 1]` below is the class IN.
        var bytes = id.bytes + UInt16(0x8400).bytes + counts.flatMap(\.bytes)
        bytes += questions.joined()
        for record in answers + additional {
            let data = record.data.encoded
            bytes += record.name.encoded + record.data.type.rawValue.bytes + [0, 1]
            bytes += UInt16(record.ttl >> 16).bytes
            bytes += UInt16(truncatingIfNeeded: record.ttl).bytes
            bytes += UInt16(clamping: data.count).bytes + data
        }
        return bytes
    }
}

extension DNSName {
    fileprivate var encoded: [UInt8] {
        labels.flatMap { [UInt8(truncatingIfNeeded: $0.utf8.count)] + Array($0.utf8) } + [0]
    }
}

extension UInt16 {
    /// The value in network byte order.
    fileprivate var bytes: [UInt8] { [UInt8(self >> 8), UInt8(truncatingIfNeeded: self)] }
}

/// Parses untrusted input. Every read is bounds-checked, and name decompression always terminates.
private struct DNSReader {
    /// A name has at most 127 labels, so it needs no more compression pointers.
    private static let jumpsMax = 127

    let bytes: [UInt8]
    private(set) var offset = 0

    mutating func u16() -> UInt16? {
        guard offset + 2 <= bytes.count else { return nil }
        defer { offset += 2 }
        return UInt16(bytes[offset]) << 8 | UInt16(bytes[offset + 1])
    }

    mutating func skip(_ count: Int) -> Bool { move(to: offset + count) }

    mutating func move(to position: Int) -> Bool {
        guard (offset...bytes.count).contains(position) else { return false }
        offset = position
        return true
    }

    /// Reads a name, following compression pointers (RFC 1035, §4.1.4).
    mutating func name() -> DNSName? {
        var labels: [String] = []
        var (position, resumeOffset, length, jumps) = (offset, nil as Int?, 0, 0)
        while position < bytes.count {
            let count = Int(bytes[position])
            if count == 0 {
                offset = resumeOffset ?? position + 1
                return DNSName(read: labels)
            }
            if count & 0xc0 == 0xc0 {
                guard position + 1 < bytes.count else { return nil }
                let target = (count & 0x3f) << 8 | Int(bytes[position + 1])
                resumeOffset = resumeOffset ?? position + 2
                // Pointers must point backwards and are limited in number, so the loop terminates.
                jumps += 1
                guard target < position, jumps <= Self.jumpsMax else { return nil }
                position = target
                continue
            }
            length += count + 1
            guard count < 64, length < 255, position + 1 + count <= bytes.count else { return nil }
            let text = bytes[(position + 1)..<(position + 1 + count)]
            guard let label = String(validating: text, as: UTF8.self) else { return nil }
            labels.append(label)
            position += 1 + count
        }
        return nil
    }
}
