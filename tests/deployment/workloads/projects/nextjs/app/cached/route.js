import { unstable_cache } from 'next/cache';

export async function GET() {
  return new Response(await unstable_cache(async () => 'cached at run time')());
}
