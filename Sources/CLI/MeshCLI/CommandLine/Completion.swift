// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct Completion: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "completion", abstract: "Print a shell completion script.",
        discussion: """
            Example:
              meshctl completion bash > meshctl.bash
            """)

    @Argument(help: "bash, zsh or fish.") var shell: String

    func run() throws {
        guard let kind = CompletionShell(rawValue: shell) else {
            throw ValidationError("unsupported shell '\(shell)'; use bash, zsh or fish")
        }
        Console.write(Array(Meshctl.completionScript(for: kind).utf8) + [10])
    }
}
