// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Prints the warnings of a server, which repeats them in every response of a long command.
enum ServerWarnings {
    private static let last = Mutex("")

    static func printOnce(_ warning: String) {
        last.withLock { last in
            if last != warning { Console.warn(warning) }
            last = warning
        }
    }
}
