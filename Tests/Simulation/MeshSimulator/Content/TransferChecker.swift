// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Checks the files that servers serve and the bytes that cross each site's WAN link, from what was
/// published and which faults occurred. It shares no code with the servers.
struct TransferChecker {
    typealias Files = [String: Data]

    /// The allowance for a release's manifest, offers and requests.
    static let releaseBytes: Int = 8 << 10
    /// The allowance for the responses that an interruption wastes, and for the unchanged bytes
    /// around an edit. Either is about two chunks of 40 KiB.
    static let slackBytes: Int = 128 << 10

    private(set) var violation: String?
    /// Each channel's releases. The first has version 1.
    private var releases: [String: [Files]] = [:]
    /// The version that was last read, by the path of the channel's directory.
    private var served: [String: Int] = [:]
    /// What every site may use in this round, and what each may use beyond that.
    private var sharedBudget: Int = 0
    private var allowances: [String: Int] = [:]
    private var sent: [String: Int] = [:]

    mutating func fail(_ message: String) { violation = violation ?? message }

    // MARK: Bytes

    /// - Returns: the number of bytes that the channel's previous release did not have.
    @discardableResult
    mutating func published(_ files: Files, to channel: String) -> Int {
        let previous: Files = releases[channel]?.last ?? [:]
        var newBytes: Int = 0
        for (path, data) in files where !previous.values.contains(data) {
            guard let old = previous[path] else {
                newBytes += data.count
                continue
            }
            let head: Int = Self.commonLength(old, data)
            let tail: Int = Self.commonLength(old.reversed(), data.dropFirst(head).reversed())
            newBytes += data.count - head - tail
            sharedBudget += min(head + tail, Self.slackBytes)
        }
        releases[channel, default: []].append(files)
        sharedBudget += newBytes + Self.releaseBytes
        return newBytes
    }

    private static func commonLength(_ one: some Sequence<UInt8>, _ other: some Sequence<UInt8>)
        -> Int
    {
        zip(one, other).prefix { $0.0 == $0.1 }.count
    }

    mutating func interrupted(_ site: String) { allowances[site, default: 0] += Self.slackBytes }

    mutating func count(_ bytes: Int, for site: String) { sent[site, default: 0] += bytes }

    /// Checks each site's budget, and starts a new one, so that unused allowances hide nothing.
    mutating func endRound() {
        for (site, bytes) in sent.sorted(by: { $0.key < $1.key }) {
            let bound: Int = sharedBudget + allowances[site, default: 0]
            if bytes > bound { fail("\(site) used \(bytes) bytes of the WAN, more than \(bound)") }
        }
        sharedBudget = 0
        allowances = [:]
        sent = [:]
    }

    // MARK: Files

    /// Compares the files of each channel that has switched with the release that its link names.
    ///
    /// - Parameter rereads: whether to compare the other channels too.
    mutating func inspect(_ root: String, of server: String, rereads: Bool = false) {
        for (channel, published) in releases.sorted(by: { $0.key < $1.key }) {
            let folder: String = "\(root)/\(channel)"
            // A missing link counts as version 0.
            let link = try? FileManager.default.destinationOfSymbolicLink(
                atPath: folder + "/active")
            let version: Int = link?.split(separator: ".").last.flatMap { Int($0) } ?? 0
            let previous: Int = served.updateValue(version, forKey: folder) ?? 0
            if version < previous { fail("\(server) went back to \(channel) \(version)") }
            guard version > 0, rereads || version != previous else { continue }
            if version > published.count || Self.read(folder + "/active") != published[version - 1]
            {
                fail("\(server) serves other files than those of \(channel) \(version)")
            }
        }
    }

    /// The first channel whose newest release a server did not serve when it was last inspected.
    func staleChannel(in root: String) -> String? {
        releases.filter { served["\(root)/\($0.key)"] != $0.value.count }.keys.min()
    }

    private static func read(_ folder: String) -> Files? {
        // An unreadable folder or file differs from every release.
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: folder + "/") else {
            return nil
        }
        var files: Files = [:]
        for name in names {
            guard let data = FileManager.default.contents(atPath: "\(folder)/\(name)") else {
                return nil
            }
            files[name] = data
        }
        return files
    }
}
