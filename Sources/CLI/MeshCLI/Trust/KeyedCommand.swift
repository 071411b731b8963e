// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A command that uses a key directory together with a server. `KeyCheck` runs before it.
///
/// `test_key_directory.py` fails for a command with `--keys` and `--url` that is missing below.
protocol KeyedCommand: AsyncParsableCommand {
    var connection: Connection { get }
    var keys: KeysOption { get }
    /// Nil if this invocation does not use the directory.
    var keyUse: KeyUse? { get }
}

extension NamespaceCommand.Create: KeyedCommand {
    var keyUse: KeyUse? { confirmation.dryRun ? nil : .policy(namespace: name) }
}

extension NamespaceSet: KeyedCommand {
    var keyUse: KeyUse? { confirmation.dryRun ? nil : .policy(namespace: name) }
}

extension NamespaceCommand.Retire: KeyedCommand {
    var keyUse: KeyUse? { .policy(namespace: name) }
}

extension NamespaceDrop: KeyedCommand {
    var keyUse: KeyUse? { .policy(namespace: name) }
}

extension Erase: KeyedCommand {
    var keyUse: KeyUse? { dryRun ? nil : .signature(by: .enrol) }
}

extension Erasures: KeyedCommand {
    var keyUse: KeyUse? { waiting.knownOnly ? nil : .verification }
}

extension Approve: KeyedCommand {
    var keyUse: KeyUse? { fingerprint == nil ? .verification : .signature(by: .enrol) }
}

extension GroupCommand.Add: KeyedCommand {
    var connection: Connection { selection.connection }
    var keys: KeysOption { selection.keys }
    var keyUse: KeyUse? { .signature(by: .enrol) }
}

extension GroupCommand.Remove: KeyedCommand {
    var connection: Connection { selection.connection }
    var keys: KeysOption { selection.keys }
    var keyUse: KeyUse? { .signature(by: .enrol) }
}

extension SeedsCommand.SetAll: KeyedCommand {
    var keyUse: KeyUse? { .signature(by: .enrol) }
}

extension Revoke: KeyedCommand {
    var keyUse: KeyUse? { dryRun ? .verification : .signature(by: .revoke) }
}

extension SiteCommand.Close: KeyedCommand {
    var keyUse: KeyUse? { .signature(by: .revoke) }
}

extension TicketCommand.Cancel: KeyedCommand {
    var keyUse: KeyUse? { .signature(by: .revoke) }
}

extension TicketCommand.ListAll: KeyedCommand {
    var keyUse: KeyUse? { .verification }
}

extension Replace: KeyedCommand {
    var keyUse: KeyUse? { .tickets }
}

extension PartitionCommand.Split: KeyedCommand {
    var keyUse: KeyUse? { .tickets }
}

extension PartitionCommand.AddServer: KeyedCommand {
    var keyUse: KeyUse? { .tickets }
}

extension Publish: KeyedCommand {
    var keyUse: KeyUse? { .verification }
}

extension Rollback: KeyedCommand {
    var keyUse: KeyUse? { needsKeys ? .verification : nil }
}

extension Rotate: KeyedCommand {
    var keyUse: KeyUse? { .signature(by: .root) }
}

extension KeysCommand.Rotate: KeyedCommand {
    var keyUse: KeyUse? { .rotation }
}

extension KeysCommand.Send: KeyedCommand {
    var keyUse: KeyUse? { .verification }
}
