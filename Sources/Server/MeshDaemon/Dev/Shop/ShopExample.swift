// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshSetup
import NIOCore

/// `meshd --dev --example shop`: a centre and two shops with a kiosk page, and switches for faults.
struct ShopExample {
    /// The settings that the example chooses itself.
    static let reservedSettings: [String] = ["mesh.proxy", "content.open"]

    /// The centre comes first.
    let nodes: [DevNode]
    let directory: DevDirectory
    let summary: String

    private var shops: [String] {
        nodes.dropFirst().reduce(into: []) { if $0.last != $1.site { $0.append($1.site) } }
    }

    func run() async throws {
        report("starting a centre and \(shops.count) shops")
        let office = HeadOffice(
            centre: nodes[0].admin(), directory: directory, assets: try ShopAssets())
        let network = DevNetwork(nodes: nodes)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            var routed: [DevNode] = nodes
            for site in Set(nodes.map(\.site)) {
                let proxy: DevNetwork.Proxy = try await DevNetwork.bind()
                tasks.addTask { try await network.serve(proxy, for: site) }
                let port: Int = proxy.channel.localAddress?.port ?? 0
                for index in nodes.indices where nodes[index].site == site {
                    routed[index].source.flags["mesh.proxy"] = "http://127.0.0.1:\(port)"
                    routed[index].source.flags["content.open"] = "true"
                }
            }
            for (index, node) in nodes.enumerated() where node.lanURL != node.url {
                routed[index].source.flags["http.urls"] = "\(node.lanURL),\(node.url)"
            }
            for node in nodes.dropFirst() {
                let site = try SiteClient(socket: node.data + "/admin.sock")
                let reporter = StockReporter(shop: node.site, site: site)
                let service = ReservationService(site: site)
                tasks.addTask { try await Self.keepRunning { try await reporter.run() } }
                tasks.addTask { try await Self.keepRunning { try await service.run() } }
            }
            let supervisor = DevSupervisor(nodes: routed, layout: .shop)
            let controls = ShopControls(
                port: try controlPort(), supervisor: supervisor, network: network, office: office)
            tasks.addTask { try await controls.serve() }
            tasks.addTask { try await supervisor.run { try await open(office, controls) } }
            try await tasks.next()
            tasks.cancelAll()
        }
    }

    /// Starts a service again whenever it ends, as systemd would.
    private static func keepRunning(_ service: @Sendable () async throws -> Void) async throws {
        while true {
            do { try await service() } catch {
                try Task.checkCancellation()
                // A new server learns the namespaces only once it has reached the centre.
                let isEarly: Bool = (error as? Problem)?.code == ErrorCode.unknownNamespace.rawValue
                if !isEarly, !(error is LeaseLost) { report("a shop's service restarts: \(error)") }
            }
            try await Task.sleep(for: .milliseconds(500))
        }
    }

    /// Prefers the same port at every start, so that the printed URL stays valid with `--data`.
    private func controlPort() throws -> Int {
        let any = Listener(setting: "--example", host: "127.0.0.1", port: 0)
        return try ((try? any.on(port: nodes[0].http.port - 1).probe()) ?? any.probe()).port
    }

    /// Fills the mesh, and returns the text to print once every server can serve a kiosk.
    private func open(_ office: HeadOffice, _ controls: ShopControls) async throws -> String {
        try await office.publishPage()
        try await office.loadCatalogue()
        for shop in shops {
            try await office.deliverStock(to: shop)
            let secrets = ShopControls.Secrets(
                kiosk: try await office.secret(of: .kiosk, at: shop),
                invitation: try await office.secret(of: .invitation, at: shop))
            controls.accept(secrets, of: shop)
        }
        let deadline: ContinuousClock.Instant = .now + .seconds(120)
        for node in nodes.dropFirst() {
            let server: NodeClient = node.admin()
            while let reason = try await Self.unreadiness(of: server) {
                guard .now < deadline else { throw SetupError("\(node.name): \(reason)") }
                try await Task.sleep(for: .milliseconds(200))
            }
            controls.setPagePort(try await server.caller().pagePort, of: node)
        }
        try await office.scheduleOffer(in: 120)
        return """
            \(summary)To change the page, edit its files and run:

              meshctl content publish \(HeadOffice.channel) \(office.pageFolder) --context dev

            Open the shop:

              \(shops.compactMap(controls.kioskLink).first ?? "")


            """
    }

    private static func unreadiness(of server: NodeClient) async throws -> String? {
        if let reason = try await server.unreadiness() { return reason }
        let channels: [ChannelView] = try await server.content().channels
        guard channels.contains(where: { $0.channel == HeadOffice.channel && $0.own.active != nil })
        else { return "the page has not arrived" }
        let tokens: [String] = try await server.tokens().tokens.map(\.name)
        guard HeadOffice.Token.allCases.allSatisfy({ tokens.contains($0.rawValue) }) else {
            return "the tokens have not arrived"
        }
        let reports: [RecordView] = try await server.list("availability").records
        return reports.count < 2 ? "the stock of both shops has not arrived" : nil
    }
}
