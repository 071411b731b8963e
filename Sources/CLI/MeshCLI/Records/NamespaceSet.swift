// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct NamespaceSet: KeyedCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "set", abstract: "Change some options of a namespace.",
        discussion: """
            An omitted option keeps its value. To return to a default, give --ack local or \
            --retain forever. Run this against a central server.

            A shorter retention period also applies to existing records, and the command shows \
            how many it removes. That needs consent, as do a lower --ack, fewer --writers and a \
            narrower --audience.

            The audience and the merge kind can change only while the namespace has no records. A \
            stolen server can still write under the old policy; if that matters, create a \
            namespace with a new name.

            Example:
              meshctl namespace set orders --retain 90d --dry-run
            """)

    @Argument(help: "The namespace.") var name: String
    @OptionGroup var options: PolicyOptions
    @OptionGroup var keys: KeysOption
    @OptionGroup var confirmation: PolicyConfirmation
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { confirmation.dryRun ? nil : .policy(namespace: name) }

    func validate() throws {
        guard !options.isEmpty else {
            throw ValidationError(
                "give at least one of --audience, --writers, --merge, --ack and --retain")
        }
    }

    func run() async throws {
        let editor = try PolicyEditor(name, at: connection, keys: keys, confirmation: confirmation)
        guard let old = try await editor.current() else {
            throw Failure("unknown namespace '\(name)' (run: meshctl namespace list)", code: 4)
        }
        try await editor.change(old, by: options)
    }
}
