// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import Testing

@testable import MeshContent

@Suite struct `The stages that a publisher signs` {
    private let channel: Channel

    init() throws { channel = Channel(try TestMesh()) }

    /// The centre `hq` and shops with two servers each. Every second shop is in the group `north`.
    private func fleet(shops: Int, prefix: String = "s") -> [RolloutMember] {
        let servers: [RolloutMember] = (0..<shops).map { (index: Int) -> RolloutMember in
            RolloutMember(
                node: .zero, site: "\(prefix)\(index)", groups: index % 2 == 0 ? ["north"] : [],
                isCoordinator: false)
        }
        return servers + servers + [
            RolloutMember(node: .zero, site: "hq", groups: [], isCoordinator: true)
        ]
    }

    private func plan(_ stages: [Stage], _ fleet: [RolloutMember], to audience: Audience = .all)
        -> StagePlan
    {
        StagePlan(stages + [.all], channel: "menu", audience: audience, fleet: fleet)
    }

    /// The number of sites that servers place in each stage, once they have decoded the release.
    private func sizes(_ stages: [Stage], _ fleet: [RolloutMember], to audience: Audience = .all)
        throws -> [Int]
    {
        let planned: [Stage] = plan(stages, fleet, to: audience).stages
        let release = try Release(
            decoding: channel.release(2, audience: audience, stages: planned).encoded)
        return planned.indices.map { (index: Int) -> Int in
            Set(fleet.filter { $0.stage(in: release) == index }.map(\.site)).count
        }
    }

    @Test func `round a percentage up to whole shops of the audience`() throws {
        #expect(try sizes([.sites(["s0"]), .percent(10)], fleet(shops: 4)) == [1, 1, 3])
        #expect(try sizes([.percent(10), .percent(50)], fleet(shops: 21)) == [3, 8, 11])
        #expect(try sizes([.percent(1), .percent(2)], fleet(shops: 4)) == [1, 1, 3])
        #expect(try sizes([.percent(50)], fleet(shops: 20), to: .group("north")) == [5, 6])
        #expect(try sizes([.percent(100)], fleet(shops: 4)) == [4, 1])
    }

    @Test func `keep a percentage for which no shop is known`() {
        let unknown: StagePlan = plan([.percent(10)], [])
        #expect(unknown.stages == [.percent(10), .all])
        #expect(unknown.vacant == [.percent(10)])
        let exhausted: StagePlan = plan([.sites(["s0"]), .percent(10)], fleet(shops: 1))
        #expect(exhausted.stages == [.sites(["s0"]), .percent(10), .all])
        #expect(exhausted.vacant.isEmpty)
    }

    @Test func `do not depend on the order of the fleet`() {
        let servers: [RolloutMember] = fleet(shops: 300)
        #expect(
            plan([.percent(10)], servers).stages
                == plan([.percent(10)], Array(servers.reversed())).stages)
    }

    @Test(arguments: [(2000, "s"), (400, String(repeating: "s", count: 40))])
    func `use the least sufficient percentage if a list would not fit`(shops: Int, prefix: String)
        throws
    {
        let servers: [RolloutMember] = fleet(shops: shops, prefix: prefix)
        guard case .percent(let share) = plan([.percent(10)], servers).stages[0] else {
            Issue.record("the stage is a list")
            return
        }
        let below: [RolloutMember] = servers.filter {
            !$0.isCoordinator && Stage.percentile(of: $0.site, in: "menu") < share - 1
        }
        #expect(try sizes([.percent(10)], servers)[0] >= shops / 10)
        #expect(Set(below.map(\.site)).count < shops / 10)
    }

    @Test func `name the sites and groups without a server in the audience`() {
        let stages: [Stage] = [
            .sites(["hq", "s0", "s1", "pilto"]), .group("south"), .group("north"),
        ]
        let vacant: [Stage] = [.sites(["s1"]), .sites(["pilto"]), .group("south")]
        #expect(plan(stages, fleet(shops: 4), to: .group("north")).vacant == vacant)
    }
}
