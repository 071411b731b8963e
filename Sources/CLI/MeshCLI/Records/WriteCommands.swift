// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshBasics
import MeshClient
import MeshCore

/// The acknowledgement and retry options of a write.
struct Durability: ParsableArguments {
    static let discussion = """
        By default, a write returns at the acknowledgement level of its namespace. With --ack \
        site:2 it waits until two servers of this site have it on disk, with --ack central until \
        a central server has, and with --ack delivered until a server of --site has. If that takes \
        longer than --wait, the write still takes effect, standard error lists the servers that \
        have it, and the exit code is 2.
        """

    @Option(help: "The acknowledgement level: local, site:K, central or delivered.") var ack:
        String?
    @Option(help: .duration("How long to wait for the acknowledgement. Default: 500ms."))
    var wait: String?
    @Option(
        name: [.customLong("idempotency-key"), .long],
        help: "A unique ID for this write. A retry with the same ID is applied only once.")
    var name: String?
    @Flag(
        help:
            "An earlier call with this idempotency key got no response. A refusal then rules out that call too."
    )
    var retry = false

    func options(_ siteOption: SiteOption) -> NodeClient.WriteOptions {
        var options = NodeClient.WriteOptions()
        options.site = siteOption.site
        options.ack = ack
        // The server takes only `s` and `ms`, and reports a malformed value.
        let seconds: Int? = try? TimeUnit.seconds.count(wait ?? "", in: 0...Int.max)
        options.wait = seconds.map { "\($0)s" } ?? wait
        (options.idempotencyKey, options.isRetry) = (name, retry)
        return options
    }

    /// Warns and exits with 2 if the write did not reach the requested acknowledgement level.
    static func check(_ response: WriteView) throws {
        guard !response.reached else { return }
        Console.report(
            "written, but the acknowledgement level \(response.ack) was not reached in time; the write is on \(response.durableOn.joined(separator: ", "))"
        )
        throw ExitCode(2)
    }
}

/// A value from the command line, or from standard input.
enum Input {
    static func bytes(_ value: String?) throws -> [UInt8] {
        guard let value, value != "-" else {
            return try SystemFile.standardInput.read()
        }
        return Array(value.utf8)
    }

    /// The default media type. JSON is detected, because only JSON values are shown by field.
    static func mediaType(of bytes: [UInt8]) -> String {
        let first = bytes.first { !" \t\r\n".utf8.contains($0) }
        if first == UInt8(ascii: "{") || first == UInt8(ascii: "[") {
            do {
                try StrictJSON.check(bytes)
                return "application/json"
            } catch {
                Console.report(
                    "warning: the value is not valid JSON (\(error.reason), at byte \(error.offset)), so it is sent as plain bytes; correct it, or give --type"
                )
            }
        }
        return "application/octet-stream"
    }
}

struct Put: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Write the value of a key and print its ETag.",
        discussion: """
            \(Durability.discussion)

            Examples:
              meshctl put menu soup '{"name":"soup","cents":450}'
              meshctl put orders 1042 '{"cents":450}' --idempotency-key order-1042
            """)

    @OptionGroup var place: SiteOption
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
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
        var options = durability.options(place)
        (options.ifMatch, options.ifAbsent) = (ifMatch, ifAbsent)
        options.ttl = ttl
        options.series = series
        let bytes = try Input.bytes(value)
        let response = try await connection.client().put(
            namespace, key, body: bytes, contentType: type ?? Input.mediaType(of: bytes),
            options: options)
        Console.line(response.etags.first ?? "")
        if let receipt = response.numbers?.first ?? nil {
            Console.line("\(receipt.series) \(receipt.number)")
        }
        try Durability.check(response)
    }
}

struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a key.",
        discussion: """
            \(Durability.discussion)

            Example:
              meshctl delete menu soup
            """)

    @OptionGroup var place: SiteOption
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @OptionGroup var connection: Connection

    func run() async throws {
        try Durability.check(
            try await connection.client().delete(namespace, key, options: durability.options(place))
        )
    }
}

struct IncrementCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "increment",
        abstract: "Add to a counter and print its value on this server.",
        discussion: """
            The namespace must use the counter merge kind. Every call is counted, so to retry a \
            call that timed out, give both attempts the same --idempotency-key, and the second --retry.

            With --floor, a decrement that would take the counter below zero is rejected, even \
            during a network partition: each server holds a share of the remaining amount and requests \
            more from the other holders. If their shares are out of reach, the error \
            is outcome_unknown, and the call should be repeated.

            \(Durability.discussion)

            Examples:
              meshctl increment stock soup 20
              meshctl increment stock soup -1 --floor --idempotency-key sale-1042
            """)

    @OptionGroup var place: SiteOption
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Argument(help: "The amount to add: a positive or negative integer.") var amount: Int64
    @Flag(help: "Reject a decrement that would take the counter below zero.") var floor = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let response = try await connection.client().increment(
            namespace, key, by: amount, hasFloor: floor, options: durability.options(place))
        if let value = response.values?.first ?? nil { Console.line("\(value)") }
        try Durability.check(response)
    }
}

struct PatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "patch",
        abstract: "Update some fields of a JSON object.",
        discussion: """
            The namespace must use the fields merge kind. The patch is a JSON merge patch (RFC \
            7396): null removes a field, and fields that it omits are unchanged.

            \(Durability.discussion)

            Example:
              meshctl patch customers c17 '{"phone":"555-0100","fax":null}'
            """)

    @OptionGroup var place: SiteOption
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Argument(help: "The patch. Omit it or use - to read standard input.") var patch: String?
    @Option(
        help: .duration("Delete the key after this time, such as 90s. Default: keep its expiry."))
    var ttl: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        var options = durability.options(place)
        options.ttl = ttl
        let response = try await connection.client().patch(
            namespace, key, patch: Input.bytes(patch), options: options)
        Console.line(response.etags.first ?? "")
        try Durability.check(response)
    }
}
