// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A command that uses a key directory together with a server. `KeyCheck` runs before it.
///
/// `test_key_directory.py` fails for a command with `--keys` and `--url` that does not conform.
protocol KeyedCommand: AsyncParsableCommand {
    var connection: Connection { get }
    var keys: KeysOption { get }
    /// Nil if this invocation does not use the directory.
    var keyUse: KeyUse? { get }
}
