// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// JetStream's response to a publication.
package enum StreamResponse: Equatable, Sendable {
    case stored(sequence: UInt64)
    case duplicate(sequence: UInt64)
    case failed(code: UInt32, reason: String)

    package struct Failure: Decodable {
        package let err_code: UInt32?
        package let description: String?
    }

    private struct Members: Decodable {
        let seq: UInt64?
        let duplicate: Bool?
        let error: Failure?
    }

    package static let tooLarge: UInt32 = 10_054  // These are JetStream's `err_code` values.
    static let wrongStream: UInt32 = 10_060
    static let wrongLastID: UInt32 = 10_070
    static let duplicateInProcess: UInt32 = 10_158

    /// Parses a reply. Returns nil if it came from an ordinary subscriber instead of JetStream.
    package init?(_ json: UnsafeRawBufferPointer) {
        if let sequence = Self.sequence(inUsualForm: json) {
            self = .stored(sequence: sequence)
            return
        }
        let members = try? JSONDecoder().decode(Members.self, from: Data(json))
        if let error = members?.error {
            self = .failed(
                code: error.err_code ?? 0, reason: "NATS: \(error.description ?? "error")")
        } else if let sequence = members?.seq {
            self =
                members?.duplicate == true
                ? .duplicate(sequence: sequence) : .stored(sequence: sequence)
        } else {
            return nil
        }
    }

    /// Reads `{"stream":"NAME","seq":1}`, which every stored event gets, without a JSON decoder.
    private static func sequence(inUsualForm json: UnsafeRawBufferPointer) -> UInt64? {
        guard json.starts(with: #"{"stream":""#.utf8), json.last == UInt8(ascii: "}"),
            let comma = json.firstIndex(of: UInt8(ascii: ","))
        else { return nil }
        let (rest, name) = (json[(comma + 1)...].drop { $0 == UInt8(ascii: " ") }, #""seq":"#.utf8)
        guard rest.starts(with: name) else { return nil }
        return UInt64(String(decoding: rest.dropFirst(name.count).dropLast(), as: UTF8.self))
    }
}
