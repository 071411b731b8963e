// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

extension [Effect] {
    fileprivate var acknowledged: [(number: UInt64, reached: Acknowledgements.Reached)] {
        compactMap {
            if case .acknowledged(let number, let reached) = $0 { (number, reached) } else { nil }
        }
    }
    fileprivate var holdings: [(id: LinkID, holding: Holding)] {
        sent.compactMap { id, message in
            guard case .holding(let bytes) = message else { return nil }
            return (try? Holding(decoding: bytes)).map { (id, $0) }
        }
    }
    fileprivate var wants: [(id: LinkID, want: WantMessage)] {
        sent.compactMap { id, message in
            guard case .want(let bytes) = message else { return nil }
            return (try? WantMessage(decoding: bytes)).map { (id, $0) }
        }
    }
    fileprivate var timers: [Duration] {
        compactMap { if case .setWriteTimer(let delay) = $0 { delay } else { nil } }
    }
    fileprivate var measured: [LogName] {
        compactMap { if case .store(.findCommit(_, let log, _)) = $0 { log } else { nil } }
    }
}

@Suite struct `An acknowledgement` {
    private let mesh: TestMesh
    private let own: DataDirectory.Identity
    private let near: DataDirectory.Identity
    private let gateway: DataDirectory.Identity
    private let centre: DataDirectory.Identity
    private let mine: CommitsMessage

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1")
        near = mesh.identity("b", site: "s1")
        gateway = mesh.identity("c", site: "s1")
        centre = mesh.identity("hq", site: "hq", central: true)
        mine = try mesh.message(own.certificate)
    }

    private func bench() -> Bench { Bench(own.certificate, key: own.nodeKey) }

    private func want(
        _ level: AckLevel, _ number: UInt64 = 1, within: Duration = .seconds(1),
        at bench: Bench
    ) -> Input {
        .acknowledge(
            Acknowledgements.Want(
                number: number, log: mine.log, through: 1, level: level,
                until: bench.now.advanced(by: within)))
    }

    /// An encoded acknowledgement in the name of `server`. Passing another key forges it.
    private func word(
        of server: DataDirectory.Identity, signed key: SigningKey? = nil, commit: Digest? = nil,
        log: LogName? = nil, through: UInt64 = 1
    ) -> [UInt8] {
        let truth = Holding(
            of: log ?? mine.log,
            HeldRun(
                after: 0, through: through,
                commit: commit ?? mine.commits[0].header.id(in: Bench.mesh)),
            key: key ?? server.nodeKey, mesh: Bench.mesh)
        let name = server.certificate.node.array
        return LinkMessage.holding(name + truth.encoded.dropFirst(name.count)).encoded
    }

    @Test func `by two servers is reached once a neighbour confirms the commit`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        _ = bench.give(.committed([mine]))
        let asked = bench.give(want(.site(2), at: bench))
        #expect(asked.acknowledged.isEmpty)
        #expect(asked.wants.map(\.id) == [id])
        #expect(asked.wants.first?.want == WantMessage(mine.log, through: 1, .receiver))
        let told = bench.give(.message(id, word(of: near)))
        #expect(told.acknowledged.map(\.number) == [1])
        #expect(told.acknowledged.first?.reached.isMet == true)
        #expect(
            told.acknowledged.first?.reached.holders
                == [own.certificate.node, near.certificate.node])
        #expect(bench.give(want(.site(2), 2, at: bench)).acknowledged.first?.reached.isMet == true)
    }

    @Test func `counts once per server, even if it is repeated`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        _ = bench.give(.committed([mine]))
        _ = bench.give(want(.site(3), at: bench))
        for _ in 0..<3 { #expect(bench.give(.message(id, word(of: near))).acknowledged.isEmpty) }
        let (other, _) = bench.link(gateway.certificate, dialled: true)
        #expect(bench.give(.message(other, word(of: gateway))).acknowledged.count == 1)
    }

    @Test func `does not count if it names another commit hash`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        _ = bench.give(.committed([mine]))
        _ = bench.give(want(.site(2), at: bench))
        let told = bench.give(.message(id, word(of: near, commit: TestMesh.bytes(5, 5))))
        #expect(told.acknowledged.isEmpty)
        #expect(bench.engine.counters[.holdingOther] == 1)
    }

    @Test func `of the centre cannot be forged by the relaying gateway`() throws {
        var bench = bench()
        let (id, _) = bench.link(gateway.certificate, dialled: true)
        _ = bench.give(.known([KnownNode(centre.certificate)]))
        _ = bench.give(.committed([mine]))
        let asked = bench.give(want(.central, at: bench))
        #expect(asked.wants.map(\.want) == [WantMessage(mine.log, through: 1, .centre)])
        // The gateway sends its own acknowledgement, and then forges the centre's.
        #expect(bench.give(.message(id, word(of: gateway))).acknowledged.isEmpty)
        let forged = bench.give(.message(id, word(of: centre, signed: gateway.nodeKey)))
        #expect(forged.acknowledged.isEmpty)
        #expect(bench.engine.counters[.holdingForged] == 1)
        let told = bench.give(.message(id, word(of: centre)))
        #expect(told.acknowledged.first?.reached.isMet == true)
    }

    @Test func `does not count until the sender's certificate is known`() throws {
        var bench = bench()
        let (id, _) = bench.link(gateway.certificate, dialled: true)
        _ = bench.give(.committed([mine]))
        _ = bench.give(want(.central, at: bench))
        let told = bench.give(.message(id, word(of: centre)))
        #expect(told.acknowledged.isEmpty)
        #expect(told.sent.contains { $0.message == .wantCertificate(centre.certificate.node) })
    }

    @Test func `that times out reports the replicas reached so far`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        _ = bench.give(.committed([mine]))
        _ = bench.give(want(.site(3), within: .seconds(2), at: bench))
        _ = bench.give(.message(id, word(of: near)))
        let early = bench.wait(1.6)
        #expect(early.acknowledged.isEmpty)
        #expect(early.wants.count >= 2, "the request is repeated")
        let late = bench.wait(0.6)
        #expect(late.acknowledged.map(\.number) == [1])
        #expect(late.acknowledged.first?.reached.isMet == false)
        #expect(late.acknowledged.first?.reached.holders.count == 2)
        #expect(bench.wait(2).wants.isEmpty, "nobody waits any more")
    }

    @Test func `of a write from before a restart needs the commit hash from the store`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        let asked = bench.give(want(.site(2), at: bench))
        #expect(asked.measured == [mine.log])
        #expect(bench.give(.message(id, word(of: near))).acknowledged.isEmpty)
        let end = HeldRun(
            after: 0, through: 1, commit: mine.commits[0].header.id(in: Bench.mesh))
        _ = bench.give(.commitFound(nil, mine.log, end))
        #expect(bench.give(.message(id, word(of: near))).acknowledged.count == 1)
    }

    @Test func `is refused at once if too many writes are waiting`() throws {
        var bench = bench()
        _ = bench.give(.committed([mine]))
        for number in 1...UInt64(Acknowledgements.waitingMax) {
            #expect(bench.give(want(.central, number, at: bench)).acknowledged.isEmpty)
        }
        let more = bench.give(want(.central, 9999, at: bench))
        #expect(more.acknowledged.map(\.number) == [9999])
        #expect(bench.engine.counters[.ackOverLimit] == 1)
        #expect(bench.wait(2).acknowledged.count == Acknowledgements.waitingMax)
    }

    @Test func `sets one timer for all writes, and only shortly before their deadline`() {
        var bench = bench()
        _ = bench.give(.committed([mine]))
        for number: UInt64 in 1...3 {
            let input = want(.site(2), number, within: .milliseconds(450), at: bench)
            #expect(bench.give(input).timers.isEmpty)
        }
        #expect(bench.wait(0.4).timers == [.milliseconds(250)])
        bench.now = bench.now.advanced(by: .milliseconds(50))
        #expect(bench.give(.writeTimerFired).acknowledged.map(\.number) == [1, 2, 3])
        let hurried = want(.site(2), 4, within: .milliseconds(5), at: bench)
        #expect(bench.give(hurried).timers == [.milliseconds(5)])
    }

    /// A later commit in the log of `ownCommit`.
    private func commit(_ sequence: UInt64) throws -> CommitsMessage {
        let writer = PeerWriter(own, life: 1)
        return writer.message(mine.scope, [try writer.record("k")], first: sequence)
    }

    @Test func `is requested from the quickest neighbour, and then from the others`() throws {
        var bench = bench()
        let (one, _) = bench.link(near.certificate, dialled: true)
        let (two, _) = bench.link(gateway.certificate, dialled: true)
        func write(_ sequence: UInt64, wait: Duration = .seconds(1)) throws -> [Effect] {
            _ = bench.give(.committed([try commit(sequence)]))
            let want = Acknowledgements.Want(
                number: sequence, log: mine.log, through: sequence, level: .site(2),
                until: bench.now.advanced(by: wait))
            return bench.give(.acknowledge(want))
        }
        func answer(_ sequence: UInt64, on id: LinkID) throws {
            let hash: Digest = try commit(sequence).commits[0].header.id(in: Bench.mesh)
            let bytes = word(of: id == one ? near : gateway, commit: hash, through: sequence)
            #expect(bench.give(.message(id, bytes)).acknowledged.map(\.number) == [sequence])
        }
        func fireTimer() -> [LinkID] {
            bench.now = bench.now.advanced(by: RequestHedging.delay)
            return bench.give(.writeTimerFired).wants.map(\.id)
        }
        #expect(try write(1).wants.map(\.id) == [one, two])
        try answer(1, on: two)
        #expect(try write(2).wants.map(\.id) == [two])
        try answer(2, on: two)
        #expect(fireTimer().isEmpty)
        // The quickest neighbour hangs, and the other takes its place.
        #expect(try write(3).timers == [RequestHedging.delay])
        #expect(fireTimer() == [one])
        try answer(3, on: one)
        #expect(try write(4).wants.map(\.id) == [one])
        try answer(4, on: one)
        #expect(try write(5, wait: .milliseconds(50)).wants.map(\.id) == [one, two])
        _ = bench.give(.linkDown(one, reason: .transport("closed")))
        #expect(try write(6).wants.map(\.id) == [two])
    }

    // MARK: Of others' writes

    @Test func `waits for the store's result without a lookup, unless that fails`() throws {
        var bench = Bench(near.certificate, key: near.nodeKey)
        let (id, _) = bench.link(own.certificate, dialled: false)
        var outcome = IngestOutcome()
        (outcome.frontier, outcome.hasAdvanced, outcome.commit) = (1, true, .zero)
        _ = bench.judge(id, mine, outcome)
        let bytes: [UInt8] = LinkMessage.commits(try commit(2).encoded).encoded
        let ticket = try #require(bench.give(.message(id, bytes)).ingested.first)
        let asked = bench.give(.message(id, ask(mine.log, 2)))
        #expect(asked.holdings.isEmpty && asked.measured.isEmpty)
        (outcome.before, outcome.frontier) = (1, 2)
        let stored = bench.give(.ingested(id, ticket, outcome))
        #expect(stored.holdings.map(\.holding.run.through) == [2])

        _ = bench.give(.message(id, ask(mine.log, 3)))
        var failure = IngestOutcome()
        failure.refusal = .unavailable
        let third: CommitsMessage = try commit(3)
        #expect(bench.judge(id, third, failure).holdings.isEmpty)
        let repeated = bench.give(.message(id, ask(mine.log, 3)))
        #expect(repeated.holdings.isEmpty && repeated.measured == [mine.log])
    }

    private func ask(
        _ log: LogName, _ through: UInt64 = 1, _ whose: WantMessage.Whose = .receiver
    ) -> [UInt8] { LinkMessage.want(WantMessage(log, through: through, whose).encoded).encoded }

    @Test func `is sent once the requested commit is durable`() throws {
        var bench = Bench(near.certificate, key: near.nodeKey)
        let (id, _) = bench.link(own.certificate, dialled: false)
        let asked = bench.give(.message(id, ask(mine.log)))
        #expect(asked.measured == [mine.log])
        #expect(bench.give(.commitFound(id, mine.log, nil)).holdings.isEmpty)
        var outcome = IngestOutcome()
        (outcome.stored, outcome.frontier, outcome.hasAdvanced) = (1, 1, true)
        // The outcome has no commit hash, as after a fork, so nothing is acknowledged.
        #expect(bench.judge(id, mine, outcome).holdings.isEmpty)
        outcome.commit = TestMesh.bytes(5, 5)
        let told = bench.judge(id, mine, outcome).holdings
        #expect(told.map(\.holding.run.through) == [1])
        #expect(told.first?.holding.isAuthentic(in: Bench.mesh) == true)
        #expect(told.first?.holding.holder == near.certificate.node)
        #expect(bench.judge(id, mine, outcome).holdings.isEmpty, "nobody asked for more")
        // A commit that arrived complete needs no lookup in the store.
        let again = bench.give(.message(id, ask(mine.log)))
        #expect(again.holdings.count == 1 && again.measured.isEmpty)
    }

    @Test func `is sent at each advance to a peer with several open requests`() {
        var questions = HoldingQuestions<Int>()
        for place: UInt64 in [1, 9, 5] { _ = questions.ask(mine.log, through: place, by: 7) }
        let told = [3, 3, 20].map { questions.take(mine.log, through: $0) }
        #expect(told == [[7], [], [7]])
        #expect(questions.isEmpty)
    }

    @Test func `is not sent if a peer other than the author omitted records`() throws {
        let commit = mine.commits[0]
        let bare = CommitsMessage(
            scope: mine.scope, author: mine.author, after: 0, through: 1,
            commits: [
                Commit(
                    header: commit.header, signature: commit.signature,
                    proof: CommitProof(noneOf: commit.header), records: [])
            ])
        var outcome = IngestOutcome()
        (outcome.frontier, outcome.hasAdvanced) = (1, true)
        outcome.commit = TestMesh.bytes(5, 5)
        for (bringer, count) in [(gateway, 0), (own, 1)] {
            var bench = Bench(near.certificate, key: near.nodeKey)
            let (id, _) = bench.link(own.certificate, dialled: false)
            let from =
                bringer.certificate.node == own.certificate.node
                ? id : bench.link(bringer.certificate, dialled: false).0
            _ = bench.give(.message(id, ask(mine.log)))
            #expect(bench.judge(from, bare, outcome).holdings.count == count)
        }
    }

    @Test func `is refused for another site's log, and beyond the request limit`() throws {
        var bench = Bench(near.certificate, key: near.nodeKey)
        let (id, _) = bench.link(centre.certificate, dialled: false)
        #expect(bench.give(.message(id, ask(mine.log))).measured.isEmpty)
        #expect(bench.engine.counters[.wantRefused] == 1)
        let (other, _) = bench.link(own.certificate, dialled: false)
        for life in 1...65 {
            let author = Author(node: own.certificate.node, life: Life(UInt64(life)))
            _ = bench.give(.message(other, ask(LogName(scope: mine.scope, author: author))))
        }
        #expect(bench.engine.counters[.wantOverLimit] == 1)
    }

    @Test func `of the centre is relayed by the gateway`() throws {
        var bench = Bench(gateway.certificate, key: gateway.nodeKey)
        let (far, _) = bench.link(centre.certificate, dialled: true)
        let (id, _) = bench.link(own.certificate, dialled: false)
        #expect(bench.give(.message(far, word(of: centre))).holdings.isEmpty, "nobody asked")
        let asked = bench.give(.message(id, ask(mine.log, 1, .centre)))
        #expect(asked.wants.map(\.id) == [far])
        #expect(asked.wants.first?.want == WantMessage(mine.log, through: 1, .receiver))
        // The gateway verifies an acknowledgement before it relays it.
        let forged = word(of: centre, signed: gateway.nodeKey)
        #expect(bench.give(.message(far, forged)).holdings.isEmpty)
        _ = bench.give(.message(id, ask(mine.log, 1, .centre)))
        let told = bench.give(.message(far, word(of: centre)))
        #expect(told.holdings.map(\.id) == [id])
    }
}
