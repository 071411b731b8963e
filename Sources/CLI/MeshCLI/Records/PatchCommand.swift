// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct PatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "patch",
        abstract: "Update some fields of a JSON object.",
        discussion: """
            The namespace must use the fields merge kind. The patch is a JSON merge patch (RFC \
            7396): null removes a field, and fields that it omits are unchanged.

            \(WriteTarget.discussion)

            Example:
              meshctl patch customers c17 '{"phone":"555-0100","fax":null}'
            """)

    @OptionGroup var target: WriteTarget
    @Argument(help: "The patch. Omit it or use - to read standard input.") var patch: String?
    @Option(
        help: .duration("Delete the key after this time, such as 90s. Default: keep its expiry."))
    var ttl: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        var options = target.options
        options.ttl = ttl
        let response = try await connection.client().patch(
            target.namespace, target.key, patch: Input.bytes(patch), options: options)
        Console.line(response.etags.first ?? "")
        try WriteTarget.check(response)
    }
}
