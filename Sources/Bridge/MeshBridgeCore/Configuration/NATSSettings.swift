// SPDX-License-Identifier: Apache-2.0

package struct NATSSettings: Sendable {
    package let broker: Broker
    package let stream: String
    /// A `.creds` file with a JWT and its seed.
    package let credentialsFile: String?

    init(_ section: inout Section) throws {
        broker = try Broker(&section, schemes: .nats)
        stream = try section.required("stream", parse: Self.name)
        credentialsFile = try section.file("credentials_file")
    }

    static func name(_ text: String) throws -> String {
        guard Route.escape(text, syntax: .dotted) == text, !text.contains("/") else {
            throw BridgeError("can contain only letters, digits, '_' and '-'")
        }
        return text
    }
}
