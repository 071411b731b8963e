// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Which of `meshd` and `meshctl` to run. The packaged executable contains both.
package enum InvokedProgram: String {
    case meshd, meshctl

    package static var current: InvokedProgram {
        // Without /proc, the arguments alone decide.
        let executable = try? FileManager.default.destinationOfSymbolicLink(
            atPath: "/proc/self/exe")
        return InvokedProgram(arguments: CommandLine.arguments, executable: executable)
    }

    /// The name of a link or of the file decides. A renamed copy is `meshctl` if its name contains
    /// "ctl" or if it is given a command, because `meshd` takes only options and their values.
    package init(arguments: [String], executable: String?) {
        let names = [arguments.first, executable].compactMap { $0?.split(separator: "/").last }
        if let named = names.compactMap({ InvokedProgram(rawValue: String($0)) }).first {
            self = named
            return
        }
        let word = arguments.dropFirst().first { !($0.hasPrefix("-") && $0.contains("=")) }
        let hasCommand = word?.hasPrefix("-") == false
        self = hasCommand || names.contains { $0.contains("ctl") } ? .meshctl : .meshd
    }
}
