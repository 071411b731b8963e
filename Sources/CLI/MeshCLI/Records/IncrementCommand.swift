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

            \(WriteTarget.discussion)

            Examples:
              meshctl increment stock soup 20
              meshctl increment stock soup -1 --floor --idempotency-key sale-1042
            """)

    @OptionGroup var target: WriteTarget
    @Argument(help: "The amount to add: a positive or negative integer.") var amount: Int64
    @Flag(help: "Reject a decrement that would take the counter below zero.") var floor = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let response = try await connection.client().increment(
            target.namespace, target.key, by: amount, hasFloor: floor, options: target.options)
        if let value = response.values?.first ?? nil { Console.line("\(value)") }
        try WriteTarget.check(response)
    }
}
