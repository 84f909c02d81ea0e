import { redirect } from 'next/navigation';

async function order() {
  'use server';
  redirect('/cached');
}

export default function Page() {
  return <form action={order}><button>Order</button></form>;
}
