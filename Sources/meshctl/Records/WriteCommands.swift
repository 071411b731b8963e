// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshAPI
import MeshClient
import MeshCore

/// How durable a write is to be.
struct Durability: ParsableArguments {
    static let discussion = """
        With --ack site:2 it returns when two servers of the site hold it on their disks, with --ack central when a server
        of the centre does. Where that takes longer than --wait, the write stands, standard error says who holds
        it, and the exit code is 2.
        """

    @Option(help: "Where it is to be durable: local, site:K or central.") var ack: String?
    @Option(help: "How long to wait for that, such as 500ms (the usual) or 2s.") var wait: String?
    @Option(help: "A name for the request: under it a retry writes nothing.") var name: String?

    func options(_ place: Place) -> NodeClient.WriteOptions {
        var options = NodeClient.WriteOptions()
        (options.site, options.ack, options.wait) = (place.site, ack, wait)
        options.idempotencyKey = name
        return options
    }

    /// Tells where an answer says that the write is not as durable as was asked for.
    static func check(_ answer: WriteView) throws {
        guard !answer.reached else { return }
        Console.complain(
            "written, but not known to be as durable as \(answer.ack): it is on \(answer.durableOn.joined(separator: ", "))"
        )
        throw ExitCode(2)
    }
}

/// A value from the command line, or from standard input.
enum Input {
    static func bytes(_ value: String?) -> [UInt8] {
        guard let value, value != "-" else {
            return Array(FileHandle.standardInput.readDataToEndOfFile())
        }
        return Array(value.utf8)
    }

    /// What a value is taken for whose media type nobody names: only JSON is shown by its fields.
    static func mediaType(of bytes: [UInt8]) -> String {
        let first = bytes.first { !" \t\r\n".utf8.contains($0) }
        guard first == UInt8(ascii: "{") || first == UInt8(ascii: "["),
            (try? StrictJSON.check(bytes)) != nil
        else { return "application/octet-stream" }
        return "application/json"
    }
}

/// Writes a key.
struct Put: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Writes a key; returns when it is durable on the node.",
        discussion: Durability.discussion)

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Argument(help: "The value; standard input where none or - is given.") var value: String?
    @Option(
        help: """
            The media type. Where none is given: application/json for a JSON object or list, else application/octet-stream.
            """)
    var type: String?
    @Option(help: "Only if the key's state is still this one.") var ifMatch: String?
    @Flag(help: "Only if the key holds no value.") var ifAbsent = false

    func run() async throws {
        var options = durability.options(place)
        (options.ifMatch, options.ifAbsent) = (ifMatch, ifAbsent)
        let bytes = Input.bytes(value)
        let answer = try await connection.client().put(
            namespace, key, body: bytes, contentType: type ?? Input.mediaType(of: bytes),
            options: options)
        Console.line(answer.etags.first ?? "")
        try Durability.check(answer)
    }
}

/// Deletes a key.
struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Deletes a key.", discussion: Durability.discussion)

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String

    func run() async throws {
        try Durability.check(
            try await connection.client().delete(namespace, key, options: durability.options(place))
        )
    }
}

/// Adds to a counter.
struct IncrementCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "increment",
        abstract: "Adds to a counter and prints the value that the server knows.",
        discussion: """
            Of a namespace that merges as a counter. The number can be negative: meshctl increment stock 4711 -1
            With --floor the call is refused if it would take more than is left, also where servers are cut off from each other: each may take so much, and asks its neighbours for more.
            Each call counts once more; to try one again that had no answer, give both the same --name.
            \(Durability.discussion)
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Argument(help: "By how much; not 0.") var amount: Int64
    @Flag(help: "Refuse to take more than is left.") var floor = false

    func run() async throws {
        let answer = try await connection.client().increment(
            namespace, key, by: amount, hasFloor: floor, options: durability.options(place))
        if let value = answer.values?.first ?? nil { Console.line("\(value)") }
        try Durability.check(answer)
    }
}

/// Changes fields of an object.
struct PatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "patch",
        abstract: "Changes fields of an object; fields that it does not name stay.",
        discussion: """
            Of a namespace that merges by fields. The patch is a JSON object; null takes a field away (RFC 7396).
            \(Durability.discussion)
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Argument(help: "The patch; standard input where none or - is given.") var patch: String?

    func run() async throws {
        let answer = try await connection.client().patch(
            namespace, key, patch: Input.bytes(patch), options: durability.options(place))
        Console.line(answer.etags.first ?? "")
        try Durability.check(answer)
    }
}
