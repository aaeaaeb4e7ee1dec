import { GrpcClient } from './grpc-client.js'
import { type HealthService, ServingStatus } from '../../src/kvproto/generated/grpc.js'

export const Health = {
  async isServing(address: string): Promise<boolean> {
    const client = new GrpcClient<HealthService>(address, 'grpc.health.v1.Health')
    try {
      return (await client.call('Check', {})).status === ServingStatus.SERVING
    } finally {
      client.close()
    }
  },
}
