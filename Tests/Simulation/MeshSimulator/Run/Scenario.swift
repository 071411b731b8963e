// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A timed script of requests and faults, parsed from a file that also runs on real processes.
///
/// A line is `sites N [servers N]`, `centres N`, `limits CHOICE`, `marks NAME…`, `end TIME` or
/// `at TIME ACTION`; `#` begins a comment. The centre is `centre`; sites are `s1`, `s2`, …; their
/// servers are `s1-1`, `s1-2`, ….
package struct Scenario: Sendable {
    /// A client's request, an operator's command or a fault.
    ///
    /// An unlabelled `String` is the name of a node.
    package enum Action: Sendable, Equatable {
        case write(node: String, namespace: String, count: Int)
        case request(node: String, ScriptedRequest)
        /// Writes `count` new keys, one in each request.
        case fill(node: String, namespace: String, count: Int)
        /// Sets the acknowledgement level of all later requests.
        case ack(AckChoice)
        /// A client resends the node's latest request to a neighbour.
        case failOver(String)
        /// Clients resend earlier requests to the node or to a neighbour.
        case retry(node: String, count: Int)
        /// Requests to the node are delayed, and retried at a neighbour meanwhile.
        case delay(node: String, namespace: String, count: Int)
        /// Sends a burst of increments of one counter. Some also reach a neighbour.
        case rush(node: String, count: Int)
        /// The centre adds to a site's bounded counter.
        case supply(site: String, amount: Int)
        /// Each of `count` clients tries to subtract one from the bounded counter.
        case sell(node: String, count: Int)
        /// An operator releases a stopped node's share of the bounded counters.
        case release(String, through: String)
        /// Restores a node's disk image file by file.
        case copyBack(String)
        /// Partitions a site from all others, or heals the partition.
        case wan(site: String, isCut: Bool)
        /// Cuts a site off from the centre alone, until its WAN heals.
        case cutLine(site: String)
        /// Lets all sites but the centre hear each other's beacons.
        case shareLAN
        /// Drops only a site's outgoing packets, or only its incoming ones.
        case oneWay(site: String, isOutward: Bool)
        /// The process dies at once.
        case kill(String)
        /// Stops the process cleanly.
        case stop(String)
        /// Stops the process after it has handed over its counter rights, within five seconds.
        case shutDown(String)
        case start(String)
        /// Shuts the machine down cleanly, and starts it again.
        case reboot(String)
        case pause(String), resume(String)
        /// Cuts the power after at most this many more disk writes.
        case power(String, afterWrites: Int)
        /// Deletes the database, but keeps the node's keys.
        case wipe(String)
        /// Takes a disk image, or restores it.
        case image(String), restore(String)
        /// `snapshot` saves a virtual machine with its memory, `revert` restores it, and `rewind`
        /// restores its wall clock too.
        case snapshot(String), revert(String), rewind(String)
        /// `copy` starts a clone of the disk under the name `NODE+`, and `retire` removes a clone.
        case copy(String), retire(String)
        /// `rename` enrols the host under a new name, and `replace` gives its name to a new host.
        case rename(String), replace(String)
        /// Removes the server from the mesh, once a peer holds all its data.
        case leave(String)
        case disk(String, DiskFault?)
        /// Corrupts stored data.
        case rot(String, CorruptionTarget)
        /// Delivers concurrent writes of one key, by `count` additional servers, to the node.
        case visitors(String, count: Int)
        /// Verifies the whole store.
        case scrub(String)
        /// Makes the server send a forged message.
        case lie(String, Lie)
        /// A central server defines a namespace with the policy `ClientModel.definitions[way]`.
        case define(String, namespace: String, way: Int)
        /// Unplugs a machine from the network, or plugs it in again.
        case cable(String, isOut: Bool)
        case block(String, String, isBlocked: Bool)
        case clock(String, by: Duration)
        /// Keeps the node off while all other wall clocks advance by years.
        case sleep(String, years: Int)
        /// An operator revokes a node through another. The revoked node keeps writing.
        case revoke(String, through: String)
        /// An operator gives a node the next mesh secret.
        case secret(String)
        /// An operator gives a node a root document with a new enrolment key.
        case rotate(String, excluding: String?)
        /// An operator makes one node the fleet's seed, through another.
        case seed(String, through: String)
        /// A new machine starts at a site with a ticket that requires approval.
        case join(site: String)
        /// An operator approves a waiting node, through another.
        case approve(String, through: String)
        /// A node restarts with a storage key.
        case encrypt(String)
        /// A node writes a bundle for a site.
        case export(String, site: String, file: String, isNewServer: Bool)
        case `import`(String, file: String, BundleDamage?)
        /// The run fails unless this holds of a node.
        case expect(String, Expectation)
        /// Sets the probability of packet loss.
        case loss(Double)
        /// Limits connections between sites to this many kbit/s.
        case bandwidth(Int)
        /// Runs random requests and faults for this long.
        case mix(Duration)
    }

    package struct Step: Sendable {
        /// The time since the start of the round.
        package let at: Duration
        package let action: Action
    }

    /// A syntax error. Lines are numbered from 1.
    package struct ParseError: Error, CustomStringConvertible {
        let line: Int
        let reason: String

        package var description: String { "line \(line): \(reason)" }
    }

    /// The file's base name.
    package let name: String
    /// The number of sites besides the centre. The seed chooses within each range.
    package private(set) var sites = 1...1
    /// How many servers a site has.
    package private(set) var servers = 2...2
    package private(set) var centres = 1...1
    private(set) var limits: LimitChoice = .real
    /// The coverage marks that a run must reach in order to pass.
    package private(set) var marks: [CoverageMark] = []
    /// Sorted by time.
    package private(set) var steps: [Step] = []
    /// When all faults are healed and the mesh must start to converge.
    package private(set) var end = Duration.seconds(30)
    /// How often the steps are repeated on one mesh, with an audit after each round.
    package private(set) var rounds = 1

    package init(name: String, text: String) throws(ParseError) {
        self.name = name
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false)
            .enumerated()
        {
            let code = line.prefix { $0 != "#" }
            let words = code.split(separator: " ").map(String.init)
            if words.isEmpty { continue }
            guard try parseLine(words, line: index + 1) else {
                throw ParseError(line: index + 1, reason: "'\(code)' is not understood")
            }
        }
        steps.sort { $0.at < $1.at }
    }

    private mutating func parseLine(_ words: [String], line: Int) throws(ParseError) -> Bool {
        switch words[0] {
        case "sites":
            guard words.count == 2 || (words.count == 4 && words[2] == "servers"),
                let sites = Self.parseRange(words[1], limit: 200)
            else { return false }
            self.sites = sites
            if words.count == 4 {
                guard let servers = Self.parseRange(words[3], limit: 200) else { return false }
                self.servers = servers
            }
        case "centres":
            guard words.count == 2, let centres = Self.parseRange(words[1], limit: 4) else {
                return false
            }
            self.centres = centres
        case "limits":
            guard words.count == 2, let choice = LimitChoice(rawValue: words[1]) else {
                return false
            }
            limits = choice
        case "marks":
            for word in words.dropFirst() {
                guard let mark = CoverageMark(rawValue: word) else {
                    throw ParseError(line: line, reason: "there is no mark '\(word)'")
                }
                marks.append(mark)
            }
        case "rounds":
            guard words.count == 2, let count = Int(words[1]), (1...100).contains(count) else {
                return false
            }
            rounds = count
        case "end":
            guard words.count == 2, let time = Self.parseDuration(words[1]) else { return false }
            end = time
        case "at":
            guard words.count >= 3, let time = Self.parseDuration(words[1]),
                let action = Self.parseAction(Array(words.dropFirst(2)))
            else { return false }
            steps.append(Step(at: time, action: action))
            end = max(end, time)
        default: return false
        }
        return true
    }

    private static func parsePathChange(_ verb: String, _ rest: [String]) -> Action? {
        switch (verb, rest.count) {
        case ("wan", 2):
            guard rest[0] == "cut" || rest[0] == "heal" else { return nil }
            return .wan(site: rest[1], isCut: rest[0] == "cut")
        case ("line", 2) where rest[0] == "cut": return .cutLine(site: rest[1])
        case ("lan", 1) where rest[0] == "shared": return .shareLAN
        case ("oneway", 2):
            guard rest[0] == "out" || rest[0] == "in" else { return nil }
            return .oneWay(site: rest[1], isOutward: rest[0] == "out")
        default: return nil
        }
    }

    private static func parseAction(_ words: [String]) -> Action? {
        let rest = Array(words.dropFirst())
        if let action = parseRequests(words[0], rest) ?? parseTrustChange(words[0], rest) {
            return action
        }
        if let action = parseScriptedRequest(words[0], rest) { return action }
        if let action = parsePathChange(words[0], rest) { return action }
        if let action = parseBundle(words[0], rest) { return action }
        switch (words[0], rest.count) {
        case ("kill", 1): return .kill(rest[0])
        case ("stop", 1): return .stop(rest[0])
        case ("shutdown", 1): return .shutDown(rest[0])
        case ("start", 1): return .start(rest[0])
        case ("reboot", 1): return .reboot(rest[0])
        case ("pause", 1): return .pause(rest[0])
        case ("resume", 1): return .resume(rest[0])
        case ("power", 1): return .power(rest[0], afterWrites: 0)
        case ("power", 2): return Int(rest[1]).map { .power(rest[0], afterWrites: max(0, $0)) }
        case ("wipe", 1): return .wipe(rest[0])
        case ("image", 1): return .image(rest[0])
        case ("restore", 1): return .restore(rest[0])
        case ("copyback", 1): return .copyBack(rest[0])
        case ("snapshot", 1): return .snapshot(rest[0])
        case ("rewind", 1): return .rewind(rest[0])
        case ("revert", 1): return .revert(rest[0])
        case ("copy", 1): return .copy(rest[0])
        case ("retire", 1): return .retire(rest[0])
        case ("rename", 1): return .rename(rest[0])
        case ("replace", 1): return .replace(rest[0])
        case ("leave", 1): return .leave(rest[0])
        case ("disk", 2):
            if rest[1] == "well" { return .disk(rest[0], nil) }
            return DiskFault(rawValue: rest[1]).map { .disk(rest[0], $0) }
        case ("visitors", 2):
            return parseRange(rest[1], limit: 1000).map { .visitors(rest[0], count: $0.lowerBound) }
        case ("rot", 2): return .rot(rest[0], CorruptionTarget(rest[1]))
        case ("rot", 1): return .rot(rest[0], .database)
        case ("scrub", 1): return .scrub(rest[0])
        case ("lie", 2): return Lie(rawValue: rest[1]).map { .lie(rest[0], $0) }
        case ("define", 3):
            guard let way = Int(rest[2]), ClientModel.definitions.indices.contains(way) else {
                return nil
            }
            return .define(rest[0], namespace: rest[1], way: way)
        case ("cable", 2):
            guard rest[0] == "out" || rest[0] == "in" else { return nil }
            return .cable(rest[1], isOut: rest[0] == "out")
        case ("block", 2): return .block(rest[0], rest[1], isBlocked: true)
        case ("unblock", 2): return .block(rest[0], rest[1], isBlocked: false)
        case ("clock", 2): return parseDuration(rest[1]).map { .clock(rest[0], by: $0) }
        case ("sleep", 2):
            guard rest[1].hasSuffix("y"), let years = Int(rest[1].dropLast()) else { return nil }
            return .sleep(rest[0], years: min(max(years, 0), 100))
        case ("expect", 2...):
            return Expectation(Array(rest.dropFirst())).map { .expect(rest[0], $0) }
        case ("bandwidth", 1): return UInt32(rest[0]).flatMap { $0 > 0 ? .bandwidth(Int($0)) : nil }
        case ("loss", 1):
            guard let probability = Double(rest[0]), (0..<1).contains(probability) else {
                return nil
            }
            return .loss(probability)
        case ("mix", 1): return parseDuration(rest[0]).map { .mix($0) }
        default: return nil
        }
    }

    private static func parseBundle(_ verb: String, _ rest: [String]) -> Action? {
        switch (verb, rest.count) {
        case ("export", 3): .export(rest[0], site: rest[1], file: rest[2], isNewServer: false)
        case ("export", 4) where rest[3] == "new":
            .export(rest[0], site: rest[1], file: rest[2], isNewServer: true)
        case ("import", 2): .import(rest[0], file: rest[1], nil)
        case ("import", 3):
            BundleDamage(rawValue: rest[2]).map { .import(rest[0], file: rest[1], $0) }
        default: nil
        }
    }

    private static func parseTrustChange(_ verb: String, _ rest: [String]) -> Action? {
        switch (verb, rest.count) {
        case ("revoke", 2): .revoke(rest[0], through: rest[1])
        case ("release", 2): .release(rest[0], through: rest[1])
        case ("secret", 1): .secret(rest[0])
        case ("rotate", 1...2): .rotate(rest[0], excluding: rest.dropFirst().first)
        case ("seed", 2): .seed(rest[0], through: rest[1])
        case ("join", 1): .join(site: rest[0])
        case ("approve", 2): .approve(rest[0], through: rest[1])
        case ("encrypt", 1): .encrypt(rest[0])
        default: nil
        }
    }

    private static func parseScriptedRequest(_ verb: String, _ rest: [String]) -> Action? {
        switch (verb, rest.count) {
        case ("ack", 1): return AckChoice(rawValue: rest[0]).map { .ack($0) }
        case ("failover", 1): return .failOver(rest[0])
        case ("put", 3...):
            return .request(node: rest[0], .put(namespace: rest[1], keys: Array(rest[2...])))
        case ("resave", 3...4):
            let field: String? = rest.dropFirst(3).first
            let namespaces: [String] = rest[1].split(separator: ",").map(String.init)
            return .request(
                node: rest[0], .resave(namespaces: namespaces, key: rest[2], changing: field))
        default: return nil
        }
    }

    /// Parses the actions of clients, which end in a number of requests.
    private static func parseRequests(_ verb: String, _ rest: [String]) -> Action? {
        guard let count = rest.last.flatMap({ Int($0) }), (1...1000).contains(count) else {
            return nil
        }
        switch (verb, rest.count) {
        case ("write", 3): return .write(node: rest[0], namespace: rest[1], count: count)
        case ("fill", 3): return .fill(node: rest[0], namespace: rest[1], count: count)
        case ("delay", 3): return .delay(node: rest[0], namespace: rest[1], count: count)
        case ("retry", 2): return .retry(node: rest[0], count: count)
        case ("supply", 2): return .supply(site: rest[0], amount: count)
        case ("sell", 2): return .sell(node: rest[0], count: count)
        case ("rush", 2): return .rush(node: rest[0], count: count)
        default: return nil
        }
    }

    private static func parseRange(_ text: String, limit: Int) -> ClosedRange<Int>? {
        let parts = text.split(separator: "-").compactMap { Int($0) }
        guard let low = parts.first, let high = parts.last, parts.count <= 2, low >= 1,
            low <= high, high <= limit
        else { return nil }
        return low...high
    }

    /// Parses a duration such as `250ms`, `5s`, `2m`, `3h` or `-10y`.
    static func parseDuration(_ text: String) -> Duration? {
        let units: [(String, Int64)] = [
            ("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("y", 31_556_952_000),
        ]
        for (unit, milliseconds) in units where text.hasSuffix(unit) {
            guard let number = Int64(text.dropLast(unit.count)), abs(number) <= 1_000_000 else {
                continue
            }
            return .milliseconds(number * milliseconds)
        }
        return nil
    }
}
