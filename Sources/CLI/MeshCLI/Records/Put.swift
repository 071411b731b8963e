// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Put: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Write the value of a key and print its ETag.",
        discussion: """
            \(WriteTarget.discussion)

            Examples:
              meshctl put menu soup '{"name":"soup","cents":450}'
              meshctl put orders 1042 '{"cents":450}' --idempotency-key order-1042
            """)

    @OptionGroup var target: WriteTarget
    @Argument(help: "The value. Omit it or use - to read standard input.") var value: String?
    @Option(
        help: """
            The media type. Default: application/json for a JSON object or array, otherwise \
            application/octet-stream.
            """)
    var type: String?
    @Option(help: "Write only if the key's current ETag is this one.") var ifMatch: String?
    @Flag(help: "Write only if the key has no value.") var ifAbsent = false
    @Option(
        help: .duration(
            "Delete the key after this time, such as 90s, 15m, 12h or 30d. Default: never."))
    var ttl: String?
    @Option(
        help:
            "Give the log entry the next receipt number of this series, and print the series and number on a second line. It needs --idempotency-key."
    )
    var series: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        var options = target.options
        (options.ifMatch, options.ifAbsent) = (ifMatch, ifAbsent)
        options.ttl = ttl
        options.series = series
        let bytes = try Input.bytes(value)
        if value != "" { try Consent.require(Input.risks(ofPiped: bytes, for: target.key)) }
        let response = try await connection.client().put(
            target.namespace, target.key, body: bytes,
            contentType: type ?? Input.mediaType(of: bytes), options: options)
        Console.line(response.etags.first ?? "")
        if let receipt = response.numbers?.first ?? nil {
            Console.line("\(receipt.series) \(receipt.number)")
        }
        try WriteTarget.check(response)
    }
}
