import type { TikvService } from '../generated/tikvpb.js'
import type { UnaryCalls } from '../grpc/call.js'
import type { StoreCalls } from './store-calls.js'

export const coprocessorCommands = (_calls: StoreCalls): Pick<UnaryCalls<TikvService>, 'Coprocessor'> => ({
  Coprocessor: ({ tp }) => Promise.resolve({ otherError: `coprocessor requests of type ${tp} are not supported` }),
})
