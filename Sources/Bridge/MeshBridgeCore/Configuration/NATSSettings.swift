// SPDX-License-Identifier: Apache-2.0

package struct NATSSettings: Sendable {
    package let broker: Broker
    package let stream: String
    /// A `.creds` file with a JWT and its seed.
    package let credentialsFile: String?
    /// The size limit of the stream, if the bridge creates it.
    package let bytesMax: Int64?

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .nats)
        stream = try section.required("stream", parse: Self.name)
        credentialsFile = try section.file("credentials_file")
        bytesMax = try section.optional("max_bytes") { text in
            if let bytes = Int64(text), bytes > 0 { return bytes }
            throw BridgeError("must be a positive number of bytes")
        }
    }

    static func name(_ text: String) throws -> String {
        guard Route.escape(text, syntax: .dotted) == text, !text.contains("/") else {
            throw BridgeError("can contain only letters, digits, '_' and '-'")
        }
        return text
    }
}
