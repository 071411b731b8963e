// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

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

            At the centre, --holder central sets a site's stock aside, so that only the centre \
            can sell it, even while the site is offline. --holder site returns it. With an amount \
            of 0, the value stays and only rights move.

            \(WriteTarget.discussion)

            Examples:
              meshctl increment stock soup 20
              meshctl increment stock soup -1 --floor --idempotency-key sale-1042
            """)

    @OptionGroup var target: WriteTarget
    @Argument(help: "The amount to add: a positive or negative integer.") var amount: Int64
    @Flag(help: "Reject a decrement that would take the counter below zero.") var floor = false
    @Option(help: "Who gets the rights to subtract: central or site.") var holder: String?
    @Option(help: "How many rights an amount of 0 moves. The default is all.") var rights: Int64?
    @OptionGroup var connection: Connection

    func run() async throws {
        var options: NodeClient.WriteOptions = target.options
        options.holder = holder
        options.rights = rights
        let response = try await connection.client().increment(
            target.namespace, target.key, by: amount, hasFloor: floor, options: options)
        if let value = response.values?.first ?? nil { Console.line("\(value)") }
        try WriteTarget.check(response)
    }
}
