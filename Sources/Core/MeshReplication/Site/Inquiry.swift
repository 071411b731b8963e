// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What an operator at the centre asks a server of a site, wherever that is reached from.
///
/// It travels as a record, as all else does, so it needs no link between the two. Layout: the
/// article `SiteRecords`.
package struct Inquiry: Hashable, Sendable {
    /// What can be asked.
    package enum Topic: UInt8, Sendable {
        case status = 1
        case why, discovery, logs
        case rights, releaseRights, discarded

        /// The topics of `meshctl ask`, which needs only the permission to read.
        package static let diagnostics: [Topic] = [.status, .why, .discovery, .logs]

        /// Its word.
        package var name: String { "\(self)" }

        /// Reads a word.
        package init?(name: String) {
            guard let topic = Self.diagnostics.first(where: { $0.name == name }) else { return nil }
            self = topic
        }
    }

    /// Where both records stand, of the site of the server that is asked. Operators alone read it.
    package static let namespace = "_ask"
    /// The media type of both records.
    package static let contentType = "application/vnd.mesh.inquiry"

    /// Eight bytes by chance: an answer names them.
    package let number: UInt64
    package let topic: Topic
    /// What `why`, `releaseRights` or `discarded` is about; empty for the others.
    package let subject: String

    /// Asks.
    ///
    /// - Parameter subject: at most 255 bytes.
    package init(number: UInt64, _ topic: Topic, subject: String) {
        (self.number, self.topic, self.subject) = (number, topic, subject)
    }

    /// With what the keys of all questions to a server begin.
    package static func prefix(to asked: NodeID) -> [UInt8] { Array("ask/\(asked)/".utf8) }

    /// Under which key a server asks another: one question at a time.
    package static func key(to asked: NodeID, by asker: NodeID) throws(KeyError) -> RecordKey {
        try RecordKey(validating: prefix(to: asked) + Array("\(asker)".utf8))
    }

    /// The body of the record.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.u64(number)
        writer.u8(topic.rawValue)
        writer.short(subject.utf8)
        return writer.bytes
    }

    /// Decodes the body of a record.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("inquiry version") }
        number = try reader.u64()
        guard let topic = Topic(rawValue: try reader.u8()) else { throw .invalid("topic") }
        self.topic = topic
        guard let subject = String(validating: try reader.short(), as: UTF8.self) else {
            throw .invalid("subject")
        }
        self.subject = subject
        try reader.finish()
    }

    /// What the server that was asked says.
    package struct Answer: Hashable, Sendable {
        /// That of the question.
        package let number: UInt64
        /// As its own API would have answered: a status of HTTP, and JSON.
        package let status: UInt16
        package let body: [UInt8]

        /// Answers.
        package init(number: UInt64, status: UInt16, body: [UInt8]) {
            (self.number, self.status, self.body) = (number, status, body)
        }

        /// Under which key a server answers another.
        package static func key(
            of asked: NodeID, to asker: NodeID
        ) throws(KeyError) -> RecordKey { try RecordKey("answer/\(asked)/\(asker)") }

        /// The body of the record.
        package var encoded: [UInt8] {
            var writer = WireWriter()
            writer.u8(1)
            writer.u64(number)
            writer.u16(status)
            return writer.bytes + body
        }

        /// Decodes the body of a record.
        package init(decoding bytes: [UInt8]) throws(WireError) {
            var reader = WireReader(bytes)
            guard try reader.u8() == 1 else { throw .invalid("answer version") }
            number = try reader.u64()
            status = try reader.u16()
            guard status == 200 || (400..<600).contains(status) else { throw .invalid("status") }
            body = try reader.take(reader.left)
        }
    }
}
