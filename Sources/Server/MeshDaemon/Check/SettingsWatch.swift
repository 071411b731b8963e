// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Mesh
import MeshBasics
import MeshCore
import MeshCrypto
import MeshHTTP

/// Runs `meshd --check` when the settings file, or a file that it names, has changed. A failure is
/// reported as a health issue, before it can prevent the next start.
struct SettingsWatch: Sendable {
    private static let interval: Duration = .seconds(5)
    /// A failed check is repeated, because its cause may lie elsewhere, such as in a busy port.
    private static let intervalsPerRetry: Int = 6

    private let source: SettingsSource
    private let paths: [String]
    private let initial: [Digest?]

    init(source: SettingsSource, settings: Settings) {
        self.source = source
        let named: [String?] = [
            source.file, settings.api.tls?.certificate, settings.api.tls?.key,
            settings.database.passwordFile,
        ]
        paths = source.isRepeatable ? named.compactMap { $0 } : []
        initial = paths.map(Self.hash)
    }

    /// Runs until the task is cancelled. Blocks on the disk.
    func run(reportingTo monitor: ClientMonitor) async {
        var valid: [Digest?] = initial
        var previous: [Digest?] = initial
        var unchanged: Int = 0
        while !paths.isEmpty, (try? await Task.sleep(for: Self.interval)) != nil {
            if monitor.isHostFailing { continue }
            let current: [Digest?] = paths.map(Self.hash)
            unchanged = current == previous ? unchanged + 1 : 0
            previous = current
            // Wait for one interval without changes, so that an edit of several files can finish.
            if current != valid, unchanged % Self.intervalsPerRetry == 1 {
                do {
                    try await ReloadCheck.run(source)
                    valid = current
                } catch {
                    monitor.record(settingsError: location(of: "\(error)"))
                }
            }
            if current == valid { monitor.record(settingsError: nil) }
        }
    }

    /// An error may quote a secret, so only its file, line and the name of a setting are taken.
    private func location(of error: String) -> String {
        let words: [Substring] = error.split { $0.isWhitespace || $0 == ":" }
        let key: Substring? = words.first { Setting.byKey[String($0)] != nil || $0 == "http.tls" }
        let file: String? = paths.first { error.contains($0) }
        let line: Int? = file.flatMap { error.firstRange(of: $0 + ":") }
            .flatMap { Int(error[$0.upperBound...].prefix(while: \.isNumber)) }
        let subject: String =
            error.contains("unknown setting")
            ? "an unknown setting" : key.map { "\($0) is wrong" } ?? "an error"
        return subject + (file.map { " in \($0)" } ?? "") + (line.map { ":\($0)" } ?? "")
    }

    private static func hash(of path: String) -> Digest? {
        var status: stat = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
        // An unreadable file counts as changed, and the check then reports it.
        return (try? SystemFile(path).read(upTo: 2 << 20)).map { Blake2b.hash($0) }
    }
}
