// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A command line, put into the order that ArgumentParser needs, with hints for usual mistakes.
struct Invocation {
    private static let synonyms: [Set<String>] = [
        [
            "delete", "remove", "rm", "drop", "retire", "revoke", "cancel", "close", "discard",
            "prune",
        ],
        ["create", "add", "new"], ["list", "ls", "show", "status"],
    ]

    private var command: any ParsableCommand.Type = Meshctl.self
    private var path: [String] = []
    /// The shared options that came before the last word of `path`.
    private var options: [String] = []
    private var rest: ArraySlice<String>

    init(_ arguments: ArraySlice<String>) {
        rest = arguments
        while let word = rest.first, !command.configuration.subcommands.isEmpty {
            if let child = command.configuration.subcommands.first(where: { $0.name == word }) {
                command = child
                path.append(rest.removeFirst())
            } else if word == "--yes" || Connection.flags.contains(word.prefix { $0 != "=" }) {
                let count: Int = word == "--yes" || word.contains("=") ? 1 : 2
                options += rest.prefix(count)
                rest = rest.dropFirst(count)
            } else {
                break
            }
        }
        if path.isEmpty, rest.first == "help" { options = [] }
    }

    func parse() throws -> any ParsableCommand {
        do { return try Meshctl.parseAsRoot(arguments) } catch
            where Meshctl.exitCode(for: error) == .validationFailure
        {
            guard let hint = commandHint ?? optionHint(for: error) else { throw error }
            throw Failure(hint, code: 64)
        }
    }

    /// A negative amount for `increment` moves behind `--`, so that it is not parsed as an option.
    private var arguments: [String] {
        let arguments: [String] = path + options + rest
        guard arguments.first == "increment", !arguments.contains("--"),
            let index = arguments.lastIndex(where: { $0.hasPrefix("-") && Int64($0) != nil })
        else { return arguments }
        var rest = arguments[(index + 1)...]
        while let option = rest.popFirst() {
            // If a positional argument follows, the number may be the key, so it is not moved.
            guard option.hasPrefix("--") else { return arguments }
            if !["--floor", "--retry", "--yes"].contains(option), !option.contains("=") {
                _ = rest.popFirst()
            }
        }
        return arguments[..<index] + arguments[(index + 1)...] + ["--", arguments[index]]
    }

    private var commandHint: String? {
        guard let word = rest.first, !word.hasPrefix("-"), !command.subcommandNames.isEmpty
        else { return nil }
        let guesses: [String] = guesses(for: word.lowercased()).map(Self.quoted)
        let advice: String =
            guesses.isEmpty
            ? "see \(Self.quoted(["help"] + path))"
            : "did you mean \(guesses.joined(separator: " or "))?"
        return "unknown command \(Self.quoted(path + [word])); \(advice)"
    }

    private func guesses(for word: String) -> [[String]] {
        if ["version", "help"].contains(word) { return [path + ["--\(word)"]] }
        if path + [word] == ["site", "list"] { return [["sites"]] }
        let names: [String] = command.subcommandNames
        func spelt(within edits: Int) -> [[String]] {
            names.filter { $0.difference(from: word).count <= edits }.map { path + [$0] }
        }
        let nested: [[String]] = command.configuration.subcommands
            .filter { $0.subcommandNames.contains(word) && !names.contains(word) }.map {
                path + [$0.name, word]
            }
        let synonyms: Set<String> = Self.synonyms.first { $0.contains(word) } ?? []
        let related: [String] = names.filter { synonyms.contains($0) || $0.hasPrefix(word) }
        return [nested, spelt(within: 1), related.map { path + [$0] }, spelt(within: 2)]
            .first { !$0.isEmpty } ?? []
    }

    /// ArgumentParser suggests by spelling alone, and so misses `--output` for `--json`.
    private func optionHint(for error: any Error) -> String? {
        let message: String = Meshctl.message(for: error)
        let replacements: [String: String] = [
            "-y": "--yes", "--force": "--yes", "--confirm": "--yes", "--json": "--output",
            "--format": "--output",
        ]
        guard
            let (flag, shared) = replacements.first(where: {
                message.hasPrefix("Unknown option '\($0.key)'")
            })
        else { return nil }
        let isOffered: Bool =
            shared == "--yes" || Meshctl.helpMessage(for: command).contains(" \(shared) <")
        let advice: String = isOffered ? "; did you mean \(shared)?" : "."
        return "unknown option '\(flag)'\(advice) See \(Self.quoted(["help"] + path))"
    }

    private static func quoted(_ words: [String]) -> String {
        "'meshctl \(words.joined(separator: " "))'"
    }
}

extension ParsableCommand {
    fileprivate static var name: String { configuration.commandName ?? "" }
    fileprivate static var subcommandNames: [String] { configuration.subcommands.map { $0.name } }
}
